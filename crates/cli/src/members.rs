//! `fanfare members`: who is in a topic, once or as it changes. How that is written is in `show`.

mod show;

use std::time::Duration;

use fanfare_client::{Client, Clock, Endpoints, Error, MemberPage};
use fanfare_core::name::TopicName;
use fanfare_core::presence::{MemberId, MemberQuery, members_of};

use crate::args::Members;
use crate::failure::{Failure, typed};
use crate::port::Port;
use crate::{output, reach};
use show::Heading;

pub fn run(args: &Members) -> Result<(), Failure> {
    let topic: TopicName = typed("TOPIC", args.topic.parse())?;
    typed("TOPIC", members_of(&topic).map_err(|why| why.detail))?;
    for id in &args.members {
        typed("--member", id.parse::<MemberId>())?;
    }
    if args.members.len() > MemberQuery::MAX_MEMBERS {
        let why = "--member: at most 100; run the command again for more";
        return Err(Failure::Usage(why.to_owned()));
    }
    let reach = &args.asked.reach;
    let Endpoints { edges, grpc } = reach::endpoints(reach)?;
    let (port, edges, grpc) = match reach.names_edges_alone() {
        true => (Port::Http, edges, Vec::new()),
        false => (Port::Grpc, Vec::new(), grpc),
    };
    reach::with(&reach.token, async |machine| {
        let endpoints = reach::awake(&machine, Endpoints { edges, grpc }).await;
        let addresses = [&endpoints.edges[..], &endpoints.grpc].concat();
        let client = Client::with(machine.clone(), endpoints).timeout(reach::FIRST_CONTACT);
        let failed = |error| reach::failed(reach, port, error);
        let done = match args.follow {
            true => follow(&client, &topic, args.asked.json, failed).await,
            false => match ask(&client, &topic, args, &*machine.clock).await {
                Ok(page) => print(&topic, page, args),
                Err(error) => Err(failed(error)),
            },
        };
        match done {
            Ok(()) => Ok(()),
            Err(failure) => Err(port.explain(&machine, &addresses, failure).await),
        }
    })
}

/// As many pages as it takes, as one.
async fn ask(
    client: &Client,
    topic: &TopicName,
    args: &Members,
    clock: &dyn Clock,
) -> Result<MemberPage, Error> {
    if !args.members.is_empty() {
        return ask_among(client, topic, &args.members, clock).await;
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

/// Scripts act on "nobody is here", so that is only said of a list that has settled.
async fn ask_among(
    client: &Client,
    topic: &TopicName,
    ids: &[String],
    clock: &dyn Clock,
) -> Result<MemberPage, Error> {
    let mut is_said = false;
    loop {
        let page = client.who(topic).among(ids).await?;
        if !page.settling || !page.members.is_empty() {
            return Ok(page);
        }
        if !std::mem::replace(&mut is_said, true) {
            output::note(
                "the list is settling: waiting up to 15 s for members who are on their way back",
            );
        }
        clock.sleep(Duration::from_millis(500)).await;
    }
}

fn print(topic: &TopicName, mut page: MemberPage, args: &Members) -> Result<(), Failure> {
    let heading = Heading::of_page(&page);
    if args.asked.json {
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
            detail: "the leader has left members out, so it cannot say who is not here".to_owned(),
        }),
        1 if page.members.is_empty() => Err(Failure::No("this member is not in the list".into())),
        2.. if page.members.is_empty() => Err(Failure::No("none of them is in the list".into())),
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
    let mut said = None;
    loop {
        let heading = Heading::of_members(&members);
        let lines = match (&change, json) {
            (None, true) => vec![show::list_json(topic, heading, members.here(), false)],
            (Some(change), true) => vec![show::change_json(topic, heading, change)],
            (None, false) => show::lines("here", members.here()),
            (Some(change), false) => show::change_lines(change),
        };
        lines.iter().try_for_each(|line| output::line(line))?;
        if !json && (said.replace(heading) != Some(heading) || change.is_none()) {
            let sample = match heading.partial {
                true => "; partial: too many to name all who come and go",
                false => "",
            };
            output::line(&format!("-- {}{sample}", heading.text()))?;
        }
        // What no change can say is said by a whole list.
        change = Some(members.next().await.map_err(&failed)?).filter(|change| !change.anew);
    }
}
