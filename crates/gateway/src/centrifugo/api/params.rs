//! Decodes the bodies of the server API.

use std::collections::BTreeMap;

use bytes::Bytes;
use fanfare_core::code::Code;
use fanfare_core::limit::{BATCH_LINES, FRAME};
use fanfare_core::message::{Content, Key};
use fanfare_core::receipt::Refusal;
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::Value;
use serde_json::value::RawValue;

use crate::centrifugo::channel::Naming;
use crate::centrifugo::errors::{CLOSE_CODES, Failure, close_code, malformed};
use crate::centrifugo::orders::{self, Action};
use crate::centrifugo::payload::Base64;
use crate::centrifugo::wire::Order;
use crate::centrifugo::{any_case, publication, token};
use crate::problem::invalid;

pub(crate) const BATCH: &str = "batch";
/// Far more than any method has.
const MAX_PARAMS: usize = 100;

/// A command whose parameters are decoded when it runs, so that an error affects no other.
pub(crate) struct Command<'a> {
    pub(crate) method: String,
    pub(crate) params: &'a [u8],
}

/// Returns the commands of a request to `/api/METHOD`, or to `/api` if `method` is empty.
pub(crate) fn commands<'a>(method: &str, body: &'a [u8]) -> Result<Vec<Command<'a>>, Refusal> {
    if str::from_utf8(body).is_err() {
        return Err(invalid("the body must be JSON in UTF-8"));
    }
    match method {
        "" => lines(body),
        BATCH => {
            let batch = Params::parse(body)?;
            check_count(batch.count("commands")?)?;
            let entries: Vec<&RawValue> = batch.get("commands")?;
            entries.into_iter().map(batch_entry).collect()
        }
        _ => {
            // The body is the only command, so malformed JSON refuses the request.
            Params::parse(body)?;
            Ok(vec![Command {
                method: method.to_owned(),
                params: body,
            }])
        }
    }
}

fn check_count(commands: usize) -> Result<(), Refusal> {
    match commands {
        ..=BATCH_LINES => Ok(()),
        _ => Err(invalid(format!(
            "a request can have at most {BATCH_LINES} commands"
        ))),
    }
}

fn lines(body: &[u8]) -> Result<Vec<Command<'_>>, Refusal> {
    let mut commands = Vec::new();
    for line in serde_json::Deserializer::from_slice(body).into_iter::<&RawValue>() {
        check_count(commands.len() + 1)?;
        let line = line.map_err(|error| invalid(malformed("the body", error)))?;
        let line = Params::parse(line.get().as_bytes())?;
        commands.push(Command {
            method: line.get::<String>("method")?.to_ascii_lowercase(),
            params: line.raw("params"),
        });
    }
    match commands.is_empty() {
        true => Err(invalid("the body needs `method` and `params`")),
        false => Ok(commands),
    }
}

fn batch_entry(entry: &RawValue) -> Result<Command<'_>, Refusal> {
    let members = Params::parse(entry.get().as_bytes())?.members.into_iter();
    // Generated clients send `null` for the other methods.
    let mut members = members.filter(|(_, value)| value.get().starts_with(['{', '[']));
    let known = members.find(|(name, _)| Method::by_name(name).is_some());
    let (method, params) = known.unwrap_or((String::new(), RawValue::NULL));
    Ok(Command {
        method,
        params: params.get().as_bytes(),
    })
}

#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Method {
    Publish,
    Broadcast,
    History,
    Presence,
    PresenceStats,
    Subscribe,
    Unsubscribe,
    Disconnect,
    Refresh,
    Channels,
    Info,
    HistoryRemove,
}

impl Method {
    /// Returns true if running the method changes nothing.
    pub(super) fn only_reads(self) -> bool {
        matches!(
            self,
            Self::History | Self::Presence | Self::PresenceStats | Self::Channels | Self::Info
        )
    }

    pub(crate) fn by_name(name: &str) -> Option<Self> {
        serde_json::from_value(name.into()).ok()
    }
}

/// A JSON object whose members are decoded by name, which errors can then report.
#[derive(Default)]
pub(crate) struct Params<'a> {
    json: &'a [u8],
    members: BTreeMap<String, &'a RawValue>,
}

/// PHP writes an empty object as `[]`.
fn is_unset(json: &[u8]) -> bool {
    matches!(json.trim_ascii(), b"" | b"null" | b"[]")
}

impl<'a> Params<'a> {
    pub(crate) fn parse(json: &'a [u8]) -> Result<Self, Refusal> {
        if is_unset(json) {
            return Ok(Self::default());
        }
        let members = any_case::members(json, MAX_PARAMS)
            .map_err(|error| invalid(malformed("the JSON", error)))?;
        Ok(Self { json, members })
    }

    fn raw(&self, name: &str) -> &'a [u8] {
        self.members
            .get(name)
            .map_or(&[], |value| value.get().as_bytes())
    }

    /// Returns a member, or the default of its type if it is not set.
    pub(crate) fn get<T: Deserialize<'a> + Default>(&self, name: &str) -> Result<T, Refusal> {
        match self.raw(name) {
            json if is_unset(json) => Ok(T::default()),
            json => serde_json::from_slice(json)
                .map_err(|error| invalid(malformed(&format!("`{name}`"), error))),
        }
    }

    /// Returns the length of a list, without allocating for its items.
    pub(crate) fn count(&self, name: &str) -> Result<usize, Refusal> {
        Ok(self.get::<Vec<IgnoredAny>>(name)?.len())
    }

    /// Decodes the whole object.
    pub(crate) fn all<T: DeserializeOwned>(&self) -> Result<T, Refusal> {
        any_case::decode(self.json).map_err(|error| invalid(malformed("a parameter", error)))
    }

    /// Returns the message of `publish` or `broadcast`, and its idempotency key.
    pub(in crate::centrifugo) fn message(&self) -> Result<(Content, Option<Key>), Failure> {
        if self.get::<u64>("version")? != 0 {
            return Err(Failure::not_offered("versions of publications"));
        }
        let data = match self.get("b64data")? {
            Base64(bytes) if bytes.is_empty() => Bytes::copy_from_slice(self.raw("data")),
            Base64(bytes) => bytes,
        };
        // This bounds the number of tags before they are decoded.
        Self::parse(self.raw("tags"))?;
        let key: String = self.get("idempotency_key")?;
        let key = (!key.is_empty()).then(|| Key::new(key.into())).transpose();
        Ok((
            publication::from_backend(data, self.get("tags")?, self.get("skip_history")?)?,
            key.map_err(publication::bad_field)?,
        ))
    }

    /// Returns the request of `subscribe`, `unsubscribe`, `refresh` or `disconnect`.
    pub(in crate::centrifugo) fn order(
        &self,
        method: Method,
        naming: Naming,
    ) -> Result<orders::Request, Failure> {
        // Every node gets a copy, and `data` has to fit into a push.
        if self.json.len() > FRAME {
            return Err(invalid(format!("the parameters can have at most {FRAME} bytes")).into());
        }
        if !self.get::<String>("session")?.is_empty() {
            return Err(Failure::not_offered(
                "the transports that have a `session`: use `client`",
            ));
        }
        if token::is_filter(&self.get::<Value>(token::FILTER)?) {
            return Err(Failure::not_offered("tag filters"));
        }
        let (user, client): (String, String) = (self.get("user")?, self.get("client")?);
        if user.is_empty() && client.is_empty() {
            return Err(
                invalid("`user` is required, or `client` for an anonymous connection").into(),
            );
        }
        let action = match method == Method::Disconnect {
            true => Self::parse(self.raw("disconnect"))?.close()?,
            false => Action::Order(self.change(method, naming)?),
        };
        Ok(orders::Request {
            user,
            client,
            except: self.get("whitelist")?,
            action,
        })
    }

    fn change(&self, method: Method, naming: Naming) -> Result<Order, Refusal> {
        if method == Method::Refresh {
            let expires_ms = match self.get("expired")? {
                true => Some(0),
                false => token::expires_ms(self.get("expire_at")?),
            };
            return Ok(Order::Refresh {
                expires_ms,
                info: self.get("info")?,
            });
        }
        let channel: String = self.get("channel")?;
        if method == Method::Subscribe || !channel.is_empty() {
            naming.topic(&channel)?;
        }
        let since = Self::parse(self.raw("recover_since"))?;
        Ok(match method == Method::Subscribe {
            true => Order::Subscribe {
                channel,
                options: self.all()?,
                since: (!since.json.is_empty()).then(|| since.all()).transpose()?,
                expires_ms: token::expires_ms(self.get("expire_at")?),
            },
            false => Order::Unsubscribe { channel },
        })
    }

    fn close(&self) -> Result<Action, Refusal> {
        let code = match self.get("code")? {
            0 => close_code(Code::Disconnected),
            code if CLOSE_CODES.contains(&code) => code,
            _ => return Err(invalid("`disconnect.code` must be from 3000 to 4999")),
        };
        let reason: Option<String> = self.get("reason")?;
        Ok(Action::Disconnect {
            code,
            reason: reason.unwrap_or_else(|| "force disconnect".to_owned()),
        })
    }
}
