//! `fanfare members`: lists the members of a topic, or follows their changes. The formatting is in
//! `show`.

mod show;

use std::time::Duration;

use fanfare_client::{Client, Clock, Endpoints, Error, MemberPage};
use fanfare_core::name::TopicName;
use fanfare_core::presence::{MemberId, MemberQuery, members_of};

use crate::args::Members;
use crate::failure::{Failure, or_usage_error};
use crate::port::Port;
use crate::{connection, output};
use show::Heading;

pub fn run(args: &Members) -> Result<(), Failure> {
    let topic: TopicName = or_usage_error("TOPIC", args.topic.parse())?;
    or_usage_error("TOPIC", members_of(&topic).map_err(|why| why.detail))?;
    for id in &args.members {
        or_usage_error("--member", id.parse::<MemberId>())?;
    }
    if args.members.len() > MemberQuery::MAX_MEMBERS {
        let why = "--member: at most 100; split the members across several commands";
        return Err(Failure::Usage(why.to_owned()));
    }
    let connection = &args.common.connection;
    let Endpoints { edges, grpc } = connection::endpoints(connection)?;
    let (port, edges, grpc) = match connection.has_only_http() {
        true => (Port::Http, edges, Vec::new()),
        false => (Port::Grpc, Vec::new(), grpc),
    };
    connection::run_authenticated(&connection.token, async |machine| {
        let endpoints = connection::prefer_responsive(&machine, Endpoints { edges, grpc }).await;
        let addresses = [&endpoints.edges[..], &endpoints.grpc].concat();
        let client = Client::with(machine.clone(), endpoints).timeout(connection::CONNECT_TIMEOUT);
        let failed = |error| connection::failed(connection, port, error);
        let done = match args.follow {
            true => follow(&client, &topic, args.common.json, failed).await,
            false => match fetch(&client, &topic, args, &*machine.clock).await {
                Ok(page) => print(&topic, page, args),
                Err(error) => Err(failed(error)),
            },
        };
        port.explain(&machine, &addresses, done).await
    })
}

/// Fetches the requested members, merging all pages into one.
async fn fetch(
    client: &Client,
    topic: &TopicName,
    args: &Members,
    clock: &dyn Clock,
) -> Result<MemberPage, Error> {
    if !args.members.is_empty() {
        return fetch_among(client, topic, &args.members, clock).await;
    }
    let next = |have: usize| {
        let left = args.limit.map_or(u32::MAX, |limit| {
            limit.saturating_sub(u32::try_from(have).unwrap_or(u32::MAX))
        });
        left.min(MemberQuery::MAX_LIMIT)
    };
    let mut all = client.who(topic).limit(next(0)).await?;
    while let Some(last) = all.members.last()
        && all.more
        && next(all.members.len()) > 0
    {
        let page = client.who(topic).limit(next(all.members.len()));
        let page = page.after(&last.id).await?;
        all.members.extend(page.members);
        all.more = page.more;
        all.partial |= page.partial;
        all.settling |= page.settling;
        (all.count, all.guests) = (page.count, page.guests);
    }
    Ok(all)
}

/// Looks up specific members. Scripts act on an empty result, so it is only returned once the list
/// has settled.
async fn fetch_among(
    client: &Client,
    topic: &TopicName,
    ids: &[String],
    clock: &dyn Clock,
) -> Result<MemberPage, Error> {
    let mut is_noted = false;
    loop {
        let page = client.who(topic).among(ids).await?;
        if !page.settling || !page.members.is_empty() {
            return Ok(page);
        }
        if !std::mem::replace(&mut is_noted, true) {
            output::note(
                "the list is settling: waiting up to 15 s for members that are reconnecting",
            );
        }
        clock.sleep(Duration::from_millis(500)).await;
    }
}

fn print(topic: &TopicName, mut page: MemberPage, args: &Members) -> Result<(), Failure> {
    let heading = Heading::from_page(&page);
    if args.common.json {
        output::line(&show::list_json(topic, heading, &page.members, page.more))?;
    } else {
        page.members.sort_by(|a, b| a.id.cmp(&b.id));
        let rows: Vec<_> = page.members.iter().map(show::cells).collect();
        if !rows.is_empty() {
            output::table("MEMBER|DATA", &rows)?;
            output::line("")?;
        }
        output::line(&heading.text())?;
        if page.partial {
            output::note(
                "the list is partial: the leader has no memory for all members (`presence.bytes`)",
            );
        }
        if page.more && !rows.is_empty() {
            output::note("there are more members: raise --limit, or leave it out");
        }
    }
    match args.members.len() {
        1.. if page.members.is_empty() && page.partial => Err(Failure::Refused {
            code: "overloaded".to_owned(),
            detail: "the leader has omitted members, so it cannot tell which are absent".to_owned(),
        }),
        1 if page.members.is_empty() => Err(Failure::Unsuccessful(
            "this member is not in the list".into(),
        )),
        2.. if page.members.is_empty() => {
            Err(Failure::Unsuccessful("none of them is in the list".into()))
        }
        _ => Ok(()),
    }
}

async fn follow(
    client: &Client,
    topic: &TopicName,
    json: bool,
    failed: impl Fn(Error) -> Failure,
) -> Result<(), Failure> {
    let mut members = client.members(topic).await.map_err(&failed)?;
    let mut change = None;
    let mut last_heading = None;
    loop {
        let heading = Heading::from_members(&members);
        let lines = match (&change, json) {
            (None, true) => vec![show::list_json(topic, heading, members.here(), false)],
            (Some(change), true) => vec![show::change_json(topic, heading, change)],
            (None, false) => show::lines("here", members.here()),
            (Some(change), false) => show::change_lines(change),
        };
        output::lines(lines)?;
        if !json && (last_heading.replace(heading) != Some(heading) || change.is_none()) {
            let sample = match heading.partial {
                true => "; partial: too many to name all who come and go",
                false => "",
            };
            output::line(&format!("-- {}{sample}", heading.text()))?;
        }
        // If the list was reset, print it in full instead of a change.
        change = Some(members.next().await.map_err(&failed)?).filter(|change| !change.anew);
    }
}
