use super::*;

fn anna(client: &str, conn_info: &'static [u8], chan_info: &'static [u8]) -> ClientInfo {
    ClientInfo {
        user: "anna".into(),
        client: client.into(),
        conn_info: conn_info.into(),
        chan_info: chan_info.into(),
    }
}

#[test]
fn a_member_keeps_json_and_binary_info() {
    let infos: [&[u8]; 3] = [b"", br#"{"user":"ben"}"#, b"\xff\0"];
    for (conn, chan) in infos
        .into_iter()
        .flat_map(|conn| infos.map(|chan| (conn, chan)))
    {
        for (member_is_user, client) in [(false, "c"), (true, "anna")] {
            let member =
                member(anna("c", conn, chan), member_is_user, Visibility::default()).unwrap();
            assert_eq!(client_of(&member), anna(client, conn, chan));
        }
    }
}

#[test]
fn a_room_includes_the_caller_and_is_never_cut_silently() {
    let [other, own] =
        ["a", "b"].map(|id| member(anna(id, b"", b""), false, Visibility::default()).unwrap());
    let room = Room::new(
        &Members {
            members: vec![other],
            count: 1,
            guests: 0,
        },
        Some(&own),
    );
    assert_eq!(
        room.stats(),
        PresenceStats {
            num_clients: 2,
            num_users: 1
        }
    );
    assert_eq!(
        room.list(Format::Json, 60).unwrap_err().code,
        Code::LimitExceeded
    );
}

#[test]
fn a_member_can_be_only_listed_or_only_announced() {
    let members = [("listed", false), ("announced", true)].map(|(id, unlisted)| {
        let visibility = Visibility {
            unlisted,
            unannounced: !unlisted,
        };
        member(anna(id, b"", b""), false, visibility).unwrap()
    });
    let mut changes = Changes::default();
    (changes.joined, changes.left) = (members.to_vec(), members.to_vec());
    let frames = pushes(&changes, "a", Format::Json);
    let count = |id| String::from_utf8_lossy(&frames).matches(id).count();
    assert_eq!(["listed", "announced"].map(count), [0, 2]);
    let list = Members {
        members: members.to_vec(),
        count: 2,
        guests: 0,
    };
    assert_eq!(
        Vec::from_iter(Room::new(&list, None).clients.into_keys()),
        ["listed"]
    );
}
