//! A publisher's way to a node: a stream of drafts and answers, or one request after the other.

use std::time::Duration;

use fanfare_host::within;
use fanfare_rpc::client::Answers;
use fanfare_rpc::public::StreamDraft;
use futures_util::future::BoxFuture;
use tokio::sync::mpsc;

use crate::credential::Refreshed;
use crate::endpoint::Address;
use crate::http::Http;
use crate::machine::{Machine, NO_HEADER};
use crate::outbox::Sent;
use crate::sending::Uploaded;
use crate::socket;
use crate::told::Ending;

/// How long a node may take to accept a publish stream.
const OPEN: Duration = Duration::from_secs(15);

/// How drafts travel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Via {
    /// One publish stream, many drafts in flight.
    Grpc,
    /// One HTTP request at a time. Drafts that queue up meanwhile are sent together as a batch.
    Http,
    /// A WebSocket, with at most 64 drafts in flight (protocol section 4).
    Ws,
}

/// The way to a node.
pub(crate) enum Line {
    Down {
        /// When to connect.
        at: Duration,
    },
    Opening(BoxFuture<'static, Result<Self, Ending>>),
    Stream {
        /// `None`: half-closed, on the way to another node.
        drafts: Option<mpsc::Sender<StreamDraft>>,
        answers: AnswerSource,
    },
    Http {
        /// `None` while it is at work.
        http: Option<Http>,
        /// The value of each request's `authorization` header.
        header: Option<String>,
        work: Option<BoxFuture<'static, (Uploaded, Http)>>,
    },
}

/// What a line tells.
pub(crate) enum News {
    Open(Line),
    Sent(u64, Sent),
    Uploaded(Uploaded),
    Refreshed(Refreshed),
}

/// When drafts go over HTTP, since no WebSocket gets through.
#[derive(Clone, Debug, Default)]
pub(crate) struct Detour {
    /// Whether there is one at all.
    allowed: bool,
    /// WebSockets in a row that were cut before they were open.
    cuts: u32,
    until: Option<Duration>,
}

impl Detour {
    /// Before so many cuts a node that restarts is the likelier reason.
    const CUTS: u32 = 3;
    /// Then a WebSocket is tried again.
    const LASTS: Duration = Duration::from_secs(60);

    pub(crate) fn allowed() -> Self {
        Self {
            allowed: true,
            ..Self::default()
        }
    }

    pub(crate) fn on_open(&mut self) {
        self.cuts = 0;
    }

    /// A WebSocket could not be opened. True: take the detour.
    pub(crate) fn on_end(&mut self, ending: &Ending, now: Duration) -> bool {
        let blocked = match ending {
            Ending::NotConnected(_) => false,
            Ending::Cut(_) => {
                self.cuts += 1;
                self.cuts >= Self::CUTS
            }
            // If it was no proxy, HTTP is told the same.
            Ending::Told(told) => told.is_of_transport(),
        };
        if self.allowed && blocked {
            self.until = Some(now.saturating_add(Self::LASTS));
        }
        self.allowed && blocked
    }

    /// True while drafts take it.
    pub(crate) fn lasts(&self, now: Duration) -> bool {
        self.until.is_some_and(|until| now < until)
    }

    /// True once, when it is time for a WebSocket.
    pub(crate) fn is_over(&mut self, now: Duration) -> bool {
        self.until.take_if(|until| *until <= now).is_some()
    }
}

/// Where a stream's answers come from.
pub(crate) enum AnswerSource {
    Grpc(Box<Answers>),
    Ws(Box<socket::Answers>),
}

impl AnswerSource {
    /// What became of the next draft, or the end. Safe to cancel.
    async fn next(&mut self) -> Result<News, Ending> {
        match self {
            Self::Grpc(answers) => match answers.next().await? {
                Some((id, result)) => {
                    Ok(News::Sent(id, result.map(Into::into).map_err(Into::into)))
                }
                None => Err(Ending::Cut("the publish stream ended".to_owned())),
            },
            Self::Ws(answers) => Ok(match answers.next().await? {
                socket::Response::Sent(id, sent) => News::Sent(id, sent),
                socket::Response::Refreshed(response) => News::Refreshed(response),
            }),
        }
    }
}

impl Line {
    /// Opens a line with room for so many drafts.
    pub(crate) async fn open(
        machine: Machine,
        via: Via,
        address: Address,
        header: Option<String>,
        window: usize,
    ) -> Result<Self, Ending> {
        let (drafts, rx) = mpsc::channel(window);
        let answers = match via {
            Via::Http => {
                return Ok(Self::Http {
                    header,
                    http: Some(Http::new(machine, address)),
                    work: None,
                });
            }
            Via::Ws => {
                let answers = socket::open(&machine, &address, header.as_deref(), rx).await?;
                AnswerSource::Ws(Box::new(answers))
            }
            Via::Grpc => {
                let bad = |why: &str| Ending::NotConnected(why.to_owned());
                let client = machine.grpc(&address.dial_grpc());
                let mut client = client.ok_or_else(|| bad("that is not an address"))?;
                if let Some(text) = header {
                    let client_of = client.authorized(&text);
                    client = client_of.ok_or_else(|| bad(NO_HEADER))?;
                }
                let opened = within(&*machine.clock, OPEN, client.publish_stream(rx)).await;
                let answers =
                    opened.ok_or_else(|| bad(&format!("{address}: no answer in time")))?;
                let answers = answers.map_err(|error| match error.into() {
                    Ending::NotConnected(why) => Ending::NotConnected(format!("{address}: {why}")),
                    other @ (Ending::Cut(_) | Ending::Told(_)) => other,
                })?;
                AnswerSource::Grpc(Box::new(answers))
            }
        };
        Ok(Self::Stream {
            drafts: Some(drafts),
            answers,
        })
    }

    /// The WebSocket, if the line is one.
    pub(crate) fn socket(&self) -> Option<&socket::Answers> {
        match self {
            Self::Stream {
                answers: AnswerSource::Ws(socket),
                ..
            } => Some(socket),
            Self::Stream { .. } | Self::Http { .. } | Self::Opening(_) | Self::Down { .. } => None,
        }
    }

    /// What happens next, or the end. Safe to cancel.
    pub(crate) async fn next(&mut self) -> Result<News, Ending> {
        match self {
            Self::Opening(opening) => opening.await.map(News::Open),
            Self::Stream { answers, .. } => answers.next().await,
            Self::Http { http, work, .. } => {
                let Some(running) = work.as_mut() else {
                    return std::future::pending().await;
                };
                let (uploaded, idle) = running.await;
                *work = None;
                *http = Some(idle);
                Ok(News::Uploaded(uploaded))
            }
            Self::Down { .. } => std::future::pending().await,
        }
    }
}
