//! Version 8: feature level 8 adds the presence permission to API keys.

use bytes::Bytes;
use fanfare_core::grant::Grants;
use fanfare_core::view::{Command, Outcome, Refusal, View};
use fanfare_host::golden::Values;
use fanfare_rpc::convert::stored;

use crate::v7::{bootstrap, key};
use crate::values;

#[test]
fn a_key_allows_presence_from_the_level_that_stores_it() {
    let grants = Grants {
        presence: vec!["chat.*".parse().unwrap()],
        ..Grants::default()
    };
    let (command, mut view) = (key(1, "chat", grants, None), View::empty());
    view.apply(&bootstrap());
    let below = Refusal::LevelBelow { needs: 8, level: 7 };
    assert_eq!(view.apply(&command), Outcome::Refused(below));
    view.nodes.values_mut().for_each(|node| node.level = 8);
    view.apply(&Command::SetLevel { level: 8 });
    assert_eq!(view.apply(&command), Outcome::Done { version: 3 });

    let now = Values::from([
        (
            "command".to_owned(),
            stored::encode_view_command(&command).to_vec(),
        ),
        ("view".to_owned(), stored::encode_view(&view).to_vec()),
    ]);
    let old = values("v8", "view.txt", &now);
    assert_eq!(old, now);
    let old = |name: &str| Bytes::from(old[name].clone());
    assert_eq!(
        stored::decode_view_command(&old("command")).unwrap(),
        command
    );
    assert_eq!(stored::decode_view(&old("view")).unwrap(), view);
}
