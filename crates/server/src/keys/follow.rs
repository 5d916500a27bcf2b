//! The keys of a running node: files are read again each minute, and an issuer is asked every few minutes, so that
//! keys change without a restart. A source that fails keeps its old keys, and does not hold up the others.

use std::sync::Arc;
use std::time::Duration;

use fanfare_edge::config::Tokens;
use fanfare_edge::token::Keys;
use fanfare_host::{Clock, Connector, Disk, TlsConnector, beside};
use tokio::sync::watch;

use super::issuer::{self, Endpoint};
use super::requests::FetchRequests;
use super::{Found, KeyFile, Unusable, no_usable_key, rules, secret};
use crate::config::Auth;
use crate::metrics::Metrics;

/// Between two looks at the files.
const LOOK: Duration = Duration::from_secs(60);
/// Between two fetches; after one that failed or found no key; and while there were no keys yet.
const FETCH: Duration = Duration::from_secs(600);
const AGAIN: Duration = Duration::from_secs(30);
const FIRST: Duration = Duration::from_secs(4);
const URL: &str = "auth.jwks_url";

/// The keys of a node, now and later. Only this side is told of new ones.
pub(crate) struct Follow {
    disk: Arc<dyn Disk>,
    clock: Arc<dyn Clock>,
    metrics: Arc<Metrics>,
    keys: watch::Sender<Arc<Keys>>,
    /// `auth.secret`, which never changes.
    secret: Keys,
    files: Vec<Watched>,
    issuer: Option<Issued>,
}

/// A file of keys.
struct Watched {
    file: KeyFile,
    /// What it held when it could last be read.
    keys: Keys,
    /// The last look found no key in it.
    was_empty: bool,
}

/// Keys of an issuer that are fetched.
struct Issued {
    from: Endpoint,
    requests: Arc<FetchRequests>,
    /// Once a fetch has succeeded.
    keys: Option<Keys>,
    due: Duration,
}

/// Reads the keys of a node that starts; `None`: it has none. Those of an issuer come later.
pub(crate) fn of(
    auth: &Auth,
    disk: Arc<dyn Disk>,
    clock: Arc<dyn Clock>,
    connector: Arc<dyn Connector>,
    metrics: Arc<Metrics>,
) -> Result<Option<(Tokens, Follow)>, Unusable> {
    let connector = issuer::connector(&auth.jwks_url, connector);
    begin(auth, disk, clock, connector, metrics)
}

fn begin(
    auth: &Auth,
    disk: Arc<dyn Disk>,
    clock: Arc<dyn Clock>,
    connector: TlsConnector,
    metrics: Arc<Metrics>,
) -> Result<Option<(Tokens, Follow)>, Unusable> {
    if !auth.has_key() {
        return Ok(None);
    }
    let secret = secret(auth)?;
    let mut files = Vec::new();
    for file in KeyFile::all(auth) {
        let (keys, skipped) = file.read_at_start(&*disk)?;
        note_skipped(file.setting, &skipped);
        files.push(Watched {
            file,
            keys,
            was_empty: false,
        });
    }
    if !auth.secret.0.is_empty() && !auth.secret_file.as_os_str().is_empty() {
        tracing::warn!(
            "both `auth.secret` (FANFARE_AUTH__SECRET) and `auth.secret_file` are set, and tokens of either \
             are accepted: to change secrets without a restart, remove the first one"
        );
    }
    let issuer = match &*auth.jwks_url {
        "" => None,
        url => {
            metrics.token_keys_age.restart(&clock);
            Some(Issued {
                from: Endpoint::new(url, connector).map_err(|why| Unusable::of(URL, why))?,
                requests: Arc::new(FetchRequests::new(Arc::clone(&clock))),
                keys: None,
                due: clock.now(),
            })
        }
    };
    let (sender, keys) = watch::channel(Arc::default());
    let tokens = Tokens {
        keys,
        rules: rules(auth),
        issuer: issuer.as_ref().map(|one| Arc::clone(&one.requests) as _),
    };
    let follow = Follow {
        disk,
        clock,
        metrics,
        keys: sender,
        secret,
        files,
        issuer,
    };
    follow.keys.send_replace(Arc::new(follow.now()));
    Ok(Some((tokens, follow)))
}

fn note_skipped(setting: &str, skipped: &[String]) {
    for what in skipped {
        tracing::warn!("skipped in `{setting}`: {what}");
    }
}

impl Follow {
    /// Takes new keys as long as the node runs, and at once whenever `reload` changes.
    pub(crate) async fn run(mut self, mut reload: watch::Receiver<()>) {
        let clock = Arc::clone(&self.clock);
        let mut look = clock.now().saturating_add(LOOK);
        loop {
            tokio::select! { biased;
                Ok(()) = reload.changed() => {
                    self.look(true).await;
                    self.fetch().await;
                }
                () = clock.sleep_until(look) => {
                    self.look(false).await;
                    look = clock.now().saturating_add(LOOK);
                }
                () = due(self.issuer.as_ref(), &*clock) => self.fetch().await,
            }
        }
    }

    /// Reads the files again. An empty one may be in the middle of being written, so it only counts at the second look,
    /// or if the operator has asked for this one (`requested`).
    async fn look(&mut self, requested: bool) {
        for watched in &mut self.files {
            let (file, disk) = (watched.file.clone(), Arc::clone(&self.disk));
            let setting = file.setting;
            let found = match beside(&*self.disk, move || file.read(&*disk)).await {
                Ok(found) => found.map_err(|why| why.to_string()),
                // The next look may be luckier, and fixing the file must not need a restart.
                Err(why) => Err(format!("{why}. This is a bug: please report it")),
            };
            let is_empty = matches!(found, Ok(Found::Empty));
            let was_empty = std::mem::replace(&mut watched.was_empty, is_empty);
            let problem = match found {
                Ok(Found::Empty) if !was_empty && !requested => continue,
                Ok(Found::Empty) => {
                    watched.keys = Keys::default();
                    Some(format!(
                        "`{setting}` is empty: tokens that were signed with its keys are refused"
                    ))
                }
                Ok(Found::Keys(keys, skipped)) => {
                    if !keys.is_same(&watched.keys) {
                        note_skipped(setting, &skipped);
                    }
                    watched.keys = keys;
                    all_withdrawn(setting, &watched.keys, &skipped)
                }
                Err(why) => Some(format!(
                    "the token keys cannot be read, and the old ones stay in use: {why}"
                )),
            };
            report(&self.metrics, setting, problem.as_deref());
        }
        self.tell();
    }

    /// Asks the issuer.
    async fn fetch(&mut self) {
        let Some(issuer) = &mut self.issuer else {
            return;
        };
        let requests = Arc::clone(&issuer.requests);
        requests.begin();
        let fetched = issuer.from.fetch(&*self.clock).await;
        let pause = match (&fetched, &issuer.keys) {
            (Ok((keys, _)), _) if !keys.is_empty() => FETCH,
            (Ok(_), _) | (Err(_), Some(_)) => AGAIN,
            (Err(_), None) => FIRST,
        };
        issuer.due = self.clock.now().saturating_add(pause);
        match fetched {
            Ok((keys, skipped)) => {
                let problem = all_withdrawn(URL, &keys, &skipped);
                report(&self.metrics, URL, problem.as_deref());
                self.metrics.token_keys_age.restart(&self.clock);
                let previous = issuer.keys.replace(keys).unwrap_or_default();
                if self.tell() {
                    note_skipped(URL, &skipped);
                }
                requests.succeeded(previous.ids());
            }
            Err(why) => {
                let effect = match issuer.keys {
                    Some(_) => "the old ones stay in use",
                    None => "until they can, clients with its tokens get `not_ready`",
                };
                let problem = format!("the keys of `{URL}` cannot be fetched: {effect}: {why}");
                report(&self.metrics, URL, Some(&problem));
                requests.failed();
            }
        }
    }

    /// All that there are now.
    fn now(&self) -> Keys {
        let files = self.files.iter().map(|watched| watched.keys.clone());
        let issued = self.issuer.as_ref();
        let issued = issued.map(|issuer| issuer.keys.clone().unwrap_or_else(Keys::awaited));
        files.chain(issued).fold(self.secret.clone(), Keys::and)
    }

    /// Has tokens checked with them; false: nothing has changed.
    fn tell(&self) -> bool {
        let keys = self.now();
        let changed = self.keys.send_if_modified(|old| {
            let changed = !old.is_same(&keys);
            if changed {
                *old = Arc::new(keys);
            }
            changed
        });
        if changed {
            tracing::info!("tokens are now checked with new keys");
        }
        changed
    }
}

/// The problem to report if a valid set has no key left.
fn all_withdrawn(setting: &str, keys: &Keys, skipped: &[String]) -> Option<String> {
    keys.is_empty().then(|| {
        let why = no_usable_key(skipped);
        format!("all tokens of `{setting}` are refused: {why}")
    })
}

/// Keeps a remark for as long as a source of keys has a problem, and logs each problem once.
fn report(metrics: &Metrics, setting: &str, problem: Option<&str>) {
    if metrics.remarks.note(setting, problem.map(str::to_owned)) {
        match problem {
            Some(problem) => tracing::error!("{problem}"),
            None => tracing::info!("the keys of `{setting}` are up to date again"),
        }
    }
}

/// Completes when the issuer is to be asked.
async fn due(issuer: Option<&Issued>, clock: &dyn Clock) {
    let Some(issuer) = issuer else {
        return std::future::pending().await;
    };
    tokio::select! { biased;
        () = issuer.requests.due() => {}
        () = clock.sleep_until(issuer.due) => {}
    }
}

#[cfg(test)]
mod tests;
