//! Plays all transcripts over all transports, with the responses split at many places.

use std::io::Write as _;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use futures_util::{StreamExt as _, stream};

use super::door::Kind;
use super::plan::Plan;
use super::player::{PlayOptions, Played, play};
use super::script::{OPTIONAL_FEATURES, Script, read_all};
use super::socket::Pieces;

/// A transcript that takes longer is played byte by byte, but not with individual splits.
const MAX_SPLIT_DURATION: Duration = Duration::from_secs(3);

/// Plays the transcripts of a plan and prints each result. Returns true if all passed.
pub async fn play_all(plan: &Plan) -> Result<bool> {
    let own = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../clients/conformance/transcripts");
    let folder = plan.transcripts.as_deref().unwrap_or(&own);
    let mut scripts = read_all(folder)?;
    if plan.basic {
        scripts = scripts.into_iter().filter_map(Script::into_basic).collect();
    }
    let named = |script: &Script, only: &String| {
        script.name.contains(only.as_str()) || script.rules.contains(only)
    };
    scripts
        .retain(|script| plan.only.is_empty() || plan.only.iter().any(|only| named(script, only)));
    ensure!(
        !scripts.is_empty(),
        "no transcript is named so: --list says which there are"
    );
    if plan.list {
        for script in &scripts {
            print_line(&format!("{} ({})", script.name, script.rules.join(", ")))?;
        }
        return Ok(true);
    }
    let driver = plan.driver.clone();
    let wanted = |over: Option<Kind>| {
        over.is_none_or(|kind| plan.over.iter().any(|name| name == kind.as_str()))
    };
    if let Some(unknown) = plan
        .without
        .iter()
        .find(|name| !OPTIONAL_FEATURES.contains(&name.as_str()))
    {
        bail!(
            "--without {unknown}: it can be {}",
            OPTIONAL_FEATURES.join(" or ")
        );
    }
    let lacks = |need: &String| match OPTIONAL_FEATURES.contains(&need.as_str()) {
        true => plan.without.contains(need),
        false => !plan.over.contains(need),
    };
    let (mut scripts, left_out): (Vec<_>, Vec<_>) = scripts
        .into_iter()
        .partition(|script| !script.needs.iter().any(lacks));
    for Script { name, needs, .. } in &left_out {
        print_line(&format!(
            "left out: {name}, which needs {}",
            needs.join(", ")
        ))?;
    }
    let reports_status = !plan.without.iter().any(|name| name == "status");
    if !reports_status {
        scripts.iter_mut().for_each(Script::without_status);
        print_line("left out: all steps that see a `status`")?;
    }
    let runs = scripts.iter().flat_map(|script| {
        let over = script.over.iter().copied().filter(|over| wanted(*over));
        over.map(move |over| (script, over))
    });
    let began = Instant::now();
    let runs: Vec<_> = runs.collect();
    let (count, mut failed) = (runs.len(), Vec::new());
    let mut results = stream::iter(runs.into_iter().zip(0_usize..))
        .map(|((script, over), number)| {
            let options = PlayOptions {
                driver: driver.clone(),
                over,
                pieces: match plan.once && !number.is_multiple_of(2) {
                    true => Pieces::Each,
                    false => Pieces::Whole,
                },
                reports_status,
            };
            async move {
                let played = match plan.once {
                    true => play(script, &options).await.map(|played| (played.took, 1)),
                    false => in_pieces(script, options, plan.places).await,
                };
                (label(script, over), played)
            }
        })
        .buffer_unordered(plan.at_once.max(1));
    while let Some((label, result)) = results.next().await {
        match result {
            Ok((took, times)) => {
                let took = took.as_secs_f64();
                print_line(&format!(
                    "ok      {label}: {took:.1} s, played {times} times"
                ))?;
            }
            Err(why) => {
                print_line(&format!("FAILED  {label}: {why:#}"))?;
                failed.push(label);
            }
        }
    }
    let took = began.elapsed().as_secs();
    print_line(&format!(
        "{} of {count} passed in {took} s, {} transcripts were left out",
        count - failed.len(),
        left_out.len()
    ))?;
    failed.sort();
    for label in &failed {
        print_line(&format!("  failed: {label}"))?;
    }
    Ok(failed.is_empty())
}

/// Plays a transcript with whole responses, then byte by byte, then with one split at a time.
async fn in_pieces(script: &Script, options: PlayOptions, places: u64) -> Result<(Duration, u64)> {
    let Played { sent, took } = play(script, &options).await?;
    let mut all = vec![Pieces::Each];
    if took < MAX_SPLIT_DURATION && sent > 1 {
        let places = places.min(sent - 1);
        all.extend((1..=places).map(|n| Pieces::At(n * sent / (places + 1))));
    }
    let times = 1 + all.len() as u64;
    for pieces in all {
        let again = PlayOptions {
            pieces,
            ..options.clone()
        };
        let played = play(script, &again).await;
        played.map_err(|why| match pieces {
            Pieces::At(place) => why.context(format!("divided after {place} of {sent} bytes")),
            Pieces::Each | Pieces::Whole => why.context("with its answers byte by byte"),
        })?;
    }
    Ok((took, times))
}

fn label(script: &Script, over: Option<Kind>) -> String {
    let over = over.map_or("any", Kind::as_str);
    format!("{} [{over}]", script.name)
}

pub(super) fn print_line(line: &str) -> Result<()> {
    Ok(writeln!(std::io::stdout(), "{line}")?)
}
