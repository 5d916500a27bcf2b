//! `fanfare members`, `fanfare sub --join`, and the grant `presence` in tokens and keys.

use anyhow::{Result, ensure};
use fanfare_tests::cluster::Cluster;
use fanfare_tests::wait::until;
use fanfare_tests::wire::session::{Node, TRANSPORTS};
use fanfare_tests::wire::{http, machine};
use serde_json::{Value, json};

use crate::support::{
    Running, SECRET, TIMEOUT, contains, expect_status, fanfare, piped, piped_with,
    requiring_tokens, run_to_end, succeeds,
};

/// Waits until `chat` has `count` members, and returns that response.
async fn counted(node: &Node, count: u64) -> Result<Value> {
    until("the count", TIMEOUT, || async {
        let list = http::get(&node.edge, "/v1/members?topic=chat").await?;
        let list = list.json()?;
        ensure!(list["count"] == count, "{list}");
        Ok(list)
    })
    .await
}

#[test]
fn members_are_shown_as_text_and_json_with_control_characters_escaped() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        let join =
            |args: &[&str]| Running::start(fanfare(node, &["sub", "--join=chat"])?.args(args));
        let data = "--data={\"name\": \"\u{9b}2J\\u001b[2J\"}";
        let _all = [
            join(&["--member=anna", data])?,
            join(&["--member=ben\u{202e}", "--transport=grpc"])?,
            join(&["--transport=sse"])?,
        ];
        let response = counted(node, 3).await?;

        let table = succeeds(node, &["members", "chat"]).await?;
        let wanted = r#"MEMBER     DATA
anna       {"name":"\u009b2J\u001b[2J"}
ben\u202e  -

2 members and 1 guest
"#;
        ensure!(table == wanted, "{table}");
        let json = succeeds(node, &["members", "chat", "--json"]).await?;
        ensure!(
            json.is_ascii() && json.parse::<Value>()? == response,
            "{json}"
        );
        let mut over_http = fanfare(node, &["members", "chat", "--limit=0"])?;
        let counts = run_to_end(over_http.env_remove("FANFARE_GRPC")).await?;
        ensure!(counts.stdout == "2 members and 1 guest\n", "{counts:?}");

        let some = ["members", "chat", "--member=anna", "--member=cem"];
        let some = succeeds(node, &some).await?;
        ensure!(some.contains("anna") && !some.contains("ben"), "{some}");
        for (args, code) in [
            (&["members", "chat", "--member=cem"][..], 1),
            (&["members", "$members.chat"], 2),
            (&["members", "chat", "--member="], 2),
        ] {
            piped(node, args).await?.exits(code)?;
        }
        Ok(())
    })
}

#[test]
fn following_shows_the_members_and_then_joins_and_leaves() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        let client = machine::client(&[&node.edge])?;
        let _anna = client.join("chat").member("anna").await?;
        counted(node, 1).await?;
        let mut lines = Running::start(&mut fanfare(node, &["members", "chat", "--follow"])?)?;
        let mut json = fanfare(node, &["members", "chat", "--follow", "--json"])?;
        let mut json = Running::start(&mut json)?;
        let mut next = async |wanted: &[&str], object: Value| {
            for wanted in wanted {
                assert_eq!(lines.line().await?, *wanted);
            }
            assert_eq!(json.line().await?.parse::<Value>()?, object);
            Ok::<_, anyhow::Error>(())
        };

        let list = json!({"topic": "chat", "count": 1, "guests": 0, "members": [{"id": "anna"}], "more": false});
        next(&["here    anna", "-- 1 member"], list).await?;
        let mut ben = client.join("chat").member("ben").await?;
        let joined = json!({"topic": "chat", "count": 2, "guests": 0, "joined": [{"id": "ben"}]});
        next(&["joined  ben", "-- 2 members"], joined).await?;
        ben.update(&7).await?;
        let updated = json!({"topic": "chat", "count": 2, "guests": 0, "updated": [{"id": "ben", "data": 7}]});
        next(&["updated ben 7"], updated).await?;
        ben.leave().await;
        let left = json!({"topic": "chat", "count": 1, "guests": 0, "left": ["ben"]});
        next(&["left    ben 7", "-- 1 member"], left).await
    })
}

#[test]
fn a_large_topic_is_paged_through_and_its_list_arrives_over_every_transport() -> Result<()> {
    Cluster::run(1, async |cluster| {
        let node = cluster.node(0);
        let come = async |ids: std::ops::Range<u64>, data: &str| {
            for id in ids {
                let path = format!("/v1/poll?join=chat&member=m{id}&stay=300&data=%22{data}%22");
                let response = http::get(&node.edge, &path).await?;
                expect_status(&response, 200)?;
            }
            anyhow::Ok(())
        };
        // This is close to the size limit of a complete list.
        come(0..240, &"x".repeat(1_000)).await?;
        counted(node, 240).await?;
        for transport in TRANSPORTS {
            let transport = format!("--transport={transport}");
            let args = ["sub", "$members.chat", "--count=1", "--json", &transport];
            let message: Value = succeeds(node, &args).await?.parse()?;
            let members = message["data"]["members"].as_array().map(Vec::len);
            ensure!(members == Some(240), "{transport}: {members:?}");
            ensure!(message["event"] == "$members", "{transport}");
        }

        come(240..1_100, "x").await?;
        counted(node, 1_100).await?;
        for (limit, count, more) in [(&[][..], 1_100, false), (&["--limit=1050"], 1_050, true)] {
            let args = [&["members", "chat", "--json"], limit].concat();
            let list: Value = succeeds(node, &args).await?.parse()?;
            let members = list["members"].as_array().into_iter().flatten();
            let ids: std::collections::BTreeSet<_> =
                members.map(|one| one["id"].as_str()).collect();
            assert_eq!((ids.len(), list["more"].as_bool()), (count, Some(more)));
        }
        let mut follower = Running::start(&mut fanfare(node, &["members", "chat", "--follow"])?)?;
        loop {
            let line = follower.line().await?;
            ensure!(!line.is_empty() && !line.starts_with("left"), "{line}");
            if line.starts_with("-- 1100 members; partial") {
                return Ok(());
            }
        }
    })
}

#[test]
fn tokens_and_keys_grant_presence_and_a_token_sets_the_data() -> Result<()> {
    Cluster::run_with(requiring_tokens(1), async |cluster| {
        let node = cluster.node(0);
        let run = async |token: &str, args: &[&str], code: i32| {
            let env = [("FANFARE_AUTH__SECRET", SECRET), ("FANFARE_TOKEN", token)];
            let output = piped_with(node, args, &env).await?.exits(code)?;
            anyhow::Ok(output.stdout.trim().to_owned())
        };
        let issue = ["token", "issue", "anna", "--presence=chat", "--member-data"];
        run("", &[&issue[..], &["Anna"]].concat(), 2).await?;
        let useless = ["token", "issue", "anna", "--subscribe=$members.chat"];
        let note = piped_with(node, &useless, &[("FANFARE_AUTH__SECRET", SECRET)])
            .await?
            .stderr;
        contains(&note, &["allows nothing: `--presence 'chat'`"])?;
        let token = run("", &[&issue[..], &[r#"{"name": "Anna"}"#]].concat(), 0).await?;
        let shown = run(&token, &["token", "inspect"], 0).await?;
        let wanted = "\npresence   chat\njoins with {\"name\":\"Anna\"}\n";
        ensure!(shown.contains(wanted), "{shown}");
        let shown: Value = run(&token, &["token", "inspect", "--json"], 0)
            .await?
            .parse()?;
        assert_eq!(shown["presence"], json!(["chat"]));
        assert_eq!(shown["member_data"], json!({"name": "Anna"}));

        let operator = cluster.operator().unwrap_or_default();
        let create = &["token", "key", "create", "bot", "--presence=chat"];
        let key = run(operator, create, 0).await?;
        let keys = run(operator, &["token", "key", "list"], 0).await?;
        ensure!(keys.ends_with("presence chat  operator"), "{keys}");
        let keys: Value = run(operator, &["token", "key", "list", "--json"], 0)
            .await?
            .parse()?;
        assert_eq!(keys["presence"], json!(["chat"]));

        let client = machine::client(&[&node.edge])?.token(&token);
        let mut anna = client.join("chat").await?;
        let refused = anna.update("Queen").await.err();
        ensure!(refused.is_some_and(|why| why.code() == "invalid_argument"));
        until("anna in the list", TIMEOUT, || async {
            let table = run(&key, &["members", "chat"], 0).await?;
            ensure!(table.contains("anna    {\"name\":\"Anna\"}"), "{table}");
            Ok(())
        })
        .await?;
        run(operator, &["members", "chat"], 4).await?;
        run(&token, &["members", "lobby", "--follow"], 4).await?;
        run(&token, &["sub", "--join=chat", "--member=ben"], 4).await?;
        Ok(())
    })
}
