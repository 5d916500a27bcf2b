//! Verifies the signed query of an API request.

use data_encoding::HEXLOWER;
use fanfare_core::receipt::Refusal;
use md5::{Digest as _, Md5};
use percent_encoding::percent_decode_str;

use crate::call::Call;
use crate::problem::unauthenticated;
use crate::pusher::app::App;

const MAX_CLOCK_SKEW_SECS: u64 = 600;
const SIGNATURE: &str = "auth_signature";

/// The decoded parameters, sorted by lower-case name.
pub(crate) struct Query(Vec<(String, String)>);

impl Query {
    pub(crate) fn parse(query: &str) -> Self {
        let mut pairs = Vec::from_iter(form_urlencoded::parse(query.as_bytes()).into_owned());
        pairs.sort_by_cached_key(|(name, _)| name.to_ascii_lowercase());
        Self(pairs)
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        let pair = self.0.iter().find(|(known, _)| known == name);
        pair.map(|(_, value)| value.as_str())
    }

    /// `prefix` is the part of the request's path before `/apps`.
    pub(super) fn verify(&self, app: &App, prefix: &str, call: &Call) -> Result<(), Refusal> {
        let now_secs = call.edge().deps().clock.wall_ms() / 1_000;
        let signature = self.signature(&app.config.key, now_secs)?;
        let base = call.gateway().config().base_path.as_str();
        let path = call.path().strip_prefix(prefix).unwrap_or(call.path());
        // The SDKs differ in whether they sign the prefix that they were given.
        let whole = format!("{base}{prefix}");
        let mut starts = vec!["", prefix, whole.as_str()];
        starts.dedup();
        // The SDKs sign a path before their HTTP libraries escape it.
        let decoded = percent_decode_str(path).decode_utf8_lossy();
        let (method, queries) = (&call.method, self.signed_forms());
        for rest in [path, &*decoded] {
            for start in &starts {
                let text = |query| format!("{method}\n{start}{rest}\n{query}");
                if queries
                    .iter()
                    .any(|query| app.has_signed(&text(query), signature))
                {
                    return Ok(());
                }
            }
        }
        Err(unauthenticated(format!(
            "invalid signature: check the app's secret. `{SIGNATURE}` must be the hex HMAC-SHA256 of \
             `{method}\n{path}\n{}`",
            queries[0]
        )))
    }

    /// Checks the other `auth_` parameters, and returns the signature.
    pub(crate) fn signature(&self, key: &str, now_secs: u64) -> Result<&str, Refusal> {
        let require = |name| {
            self.get(name)
                .ok_or_else(|| unauthenticated(format!("the query needs `{name}`")))
        };
        if require("auth_key")? != key {
            return Err(unauthenticated("`auth_key` is not the key of this app"));
        }
        if require("auth_version")? != "1.0" {
            return Err(unauthenticated("`auth_version` must be 1.0"));
        }
        let timestamp = require("auth_timestamp")?.parse();
        if !timestamp.is_ok_and(|then| now_secs.abs_diff(then) <= MAX_CLOCK_SKEW_SECS) {
            return Err(unauthenticated(format!(
                "`auth_timestamp` must be within {MAX_CLOCK_SKEW_SECS} s of the server's time, \
                 which is {now_secs}: check both clocks"
            )));
        }
        require(SIGNATURE)
    }

    /// Returns the ways in which the query may have been signed, at least one. SDKs differ in how
    /// they sort and write names with capital letters.
    pub(crate) fn signed_forms(&self) -> Vec<String> {
        let join = |pairs: &[&(String, String)], spell: fn(&str) -> String| {
            Vec::from_iter(pairs.iter().map(|(name, value)| spell(name) + "=" + value)).join("&")
        };
        let mut pairs = Vec::from_iter(self.0.iter().filter(|(name, _)| name != SIGNATURE));
        let mut forms = vec![join(&pairs, str::to_owned)];
        if pairs
            .iter()
            .any(|(name, _)| name.contains(char::is_uppercase))
        {
            forms.push(join(&pairs, str::to_ascii_lowercase));
            pairs.sort_by_key(|(name, _)| name);
            forms.push(join(&pairs, str::to_owned));
        }
        forms
    }

    pub(crate) fn verify_body(&self, body: &[u8]) -> Result<(), Refusal> {
        match self.get("body_md5") {
            None if body.is_empty() => Ok(()),
            None => Err(unauthenticated("a request with a body needs `body_md5`")),
            Some(given) if given.eq_ignore_ascii_case(&HEXLOWER.encode(&Md5::digest(body))) => {
                Ok(())
            }
            Some(_) => Err(unauthenticated("`body_md5` is not the MD5 of the body")),
        }
    }
}

#[cfg(test)]
mod tests;
