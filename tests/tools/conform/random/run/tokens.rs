//! Connects the driver's token function to the issuer.

use anyhow::{Result, bail};
use serde_json::{Value, json};

use super::{Completed, Run};
use crate::application::Event;
use crate::random::issuer::Response;

impl Run<'_> {
    /// Responds to a call of the token function.
    pub(super) fn respond(&mut self, line: &Value) -> Result<()> {
        if let Some(waiting) = &mut self.deferred_token_calls {
            waiting.push(line.clone());
            return Ok(());
        }
        let (Some(call), Some(topics)) = (line["call"].as_u64(), line["topics"].as_array()) else {
            bail!("`call` or `topics` is missing in {line}");
        };
        let topics: Vec<&str> = topics.iter().filter_map(Value::as_str).collect();
        match self.issuer.call(&topics, self.began.elapsed())? {
            Response::Token { token, user, delay } if delay.is_zero() => {
                self.return_token(call, token, user)
            }
            Response::Token { token, user, delay } => {
                self.totals.count("token calls that lagged");
                self.tasks.spawn(async move {
                    tokio::time::sleep(delay).await;
                    Ok(Completed::Token { call, token, user })
                });
            }
            Response::Page => {
                self.totals.count("token calls that returned a page");
                self.queue_command(
                    json!({"do": "token", "call": call, "token": "<p>Please\nlog in</p>"}),
                );
            }
            Response::Error => {
                self.totals.count("token calls that threw");
                self.queue_command(json!({"do": "token", "call": call, "throw": true}));
            }
            Response::Never => {
                self.totals.count("token calls that hung");
                self.note(&format!("call {call} of the token function hangs"));
            }
        }
        Ok(())
    }

    pub(super) fn return_token(&mut self, call: u64, token: Option<String>, user: Option<String>) {
        self.note(&format!("call {call} returns a token of {user:?}"));
        self.commands
            .push(json!({"do": "token", "call": call, "token": Value::from(token)}));
        self.token_user.clone_from(&user);
        self.record_event(Event::Token { call, user });
    }
}
