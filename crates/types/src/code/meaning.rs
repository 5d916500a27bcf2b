//! Human-readable explanations of the error codes: when each occurs, who may retry, and what to do.
//! `fanfare errors` and `/v1/errors/CODE` show these texts.

use super::{Advice, Code, Outcome};

/// The explanation of an error code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Meaning {
    /// When a node returns the code.
    pub when: &'static str,
    /// What the user should do about it.
    pub remedy: &'static str,
}

impl Code {
    /// Returns when the code occurs and what to do about it.
    pub fn meaning(self) -> Meaning {
        let (when, remedy) = self.texts();
        Meaning { when, remedy }
    }

    /// Returns one sentence on who may retry, and how.
    pub fn retry(self) -> &'static str {
        match (self.advice(Outcome::None), self.publish_outcome()) {
            (_, Outcome::Unknown) => {
                "A publisher sends the same message again with the same idempotency key, so that it is stored \
                 only once; a subscriber reconnects with its cursor after a back-off."
            }
            (Advice::GiveUp, _) => "Nobody: the same request would be refused again.",
            (Advice::RetryLater, _) => {
                "Any client, after a back-off, and not before `retry_after_ms` if it is given."
            }
            (Advice::Reroute, _) => {
                "Any client, at once, at another node; the cursor works there too."
            }
            (Advice::Reauthenticate, _) => "Any client that has a new token, once.",
            (Advice::RetrySameKey, _) => "A publisher, with the same message and the same key.",
        }
    }

    fn texts(self) -> (&'static str, &'static str) {
        match self {
            Self::InvalidArgument => (
                "A parameter, header or member is missing, unknown, malformed or out of range; `field` names \
                 it. A body with a Content-Encoding is refused in the same way.",
                "Correct what `field` names. Values are never adjusted and unknown names never ignored, so a \
                 typo is found at once.",
            ),
            Self::InvalidTopic => (
                "The name is not 1 to 255 visible ASCII characters in segments separated by dots, contains \
                 `*` or `>`, or begins with `$`, which is reserved for the system.",
                "Choose another name; patterns are for rules and grants, not for topics.",
            ),
            Self::BadCursor => (
                "No node issued this cursor: it was cut off or changed, or belongs to a version that this \
                 node does not support.",
                "Keep cursors exactly as they are. Without a valid one start again with `from=earliest` or \
                 `from=latest`, and assume that messages were missed.",
            ),
            Self::InvalidPayload => (
                "The content type says JSON, but the payload is not JSON, or has more than 100 levels of \
                 lists and objects.",
                "`detail` says what is wrong and where. Send valid JSON, or the correct content type.",
            ),
            Self::ProtocolError => (
                "This is not a frame of this protocol, or not a WebSocket handshake. Behind a proxy that does \
                 not pass on `Upgrade`, every handshake fails like this.",
                "Check the frames that the client sends; if there is a proxy, run `fanfare doctor URL`.",
            ),
            Self::PayloadTooLarge => (
                "A payload, line, batch or frame is larger than the cluster accepts (64 KiB for a payload by \
                 default; see `welcome.limits`).",
                "Allow up to 1 MiB with `fanfare topic set PATTERN --max-payload 1MiB`, or store large content \
                 elsewhere and publish its address.",
            ),
            Self::LimitExceeded => (
                "A fixed limit was reached: the topics of one session or of the cluster, or a tenant's quota. \
                 For a quota, `field` is `quota.bytes` or `quota.topics`, and `detail` names the tenant.",
                "Use another session for more topics. If the cluster has too many, remove unused ones sooner \
                 (`fanfare topic set 'user.*' --forget-after 1d`), or delete some. For a tenant, see what it \
                 uses with `fanfare usage`, and delete topics or raise its quota with `fanfare quota set`.",
            ),
            Self::ExpectationFailed => (
                "`expect` was not the topic's head: another client published first. `head` is the \
                 current one. Or `expect_value` was not the position of the value, which is in \
                 `value`. Or a change of rules with `may_drop=false` could drop messages.",
                "Read up to `head`, decide again, and publish with the new expectation. For rules, \
                 follow the advice in `detail`.",
            ),
            Self::IdempotencyMismatch => (
                "The idempotency key was already used for different content within the window. The \
                 message that has the key is at `position`.",
                "If you are repeating a change whose value you have computed again, the change is \
                 already stored: do not use a new key. Otherwise give each message its own key.",
            ),
            Self::IdempotencyExpired => (
                "The key is older than the topic's window (`dedup_age`), so it is no longer known whether an \
                 earlier attempt was stored.",
                "Read the topic to see whether the message is there, then decide. Retry sooner, or let the \
                 topic remember keys for longer.",
            ),
            Self::Unauthenticated => (
                "Credentials are required here, or those given are malformed, revoked, or not signed by a key \
                 that the cluster knows. An open node, which has no key to check them with, refuses all \
                 credentials.",
                "Get a token and send it in `Authorization`, `hello` or the cookie; send none to an open node.",
            ),
            Self::TokenExpired => (
                "The token's `exp` has passed. Open sessions end in this way too.",
                "Get a new token. On a WebSocket, a `refresh` in time keeps the session open.",
            ),
            Self::Forbidden => (
                "The credentials are valid, but their grants do not cover this topic or action.",
                "Ask the token issuer for the grant, or use a topic that it covers.",
            ),
            Self::OriginNotAllowed => (
                "The page's origin, or the host name of the request, is not one that the node accepts.",
                "The operator can add it to `edge.allowed_origins` or `edge.allowed_hosts`; `detail` says \
                 which.",
            ),
            Self::TopicNotFound => (
                "There is no such topic. Where topics are created automatically, the first message creates it.",
                "Create it with `fanfare topic create NAME`, or check the name with `fanfare topic list`.",
            ),
            Self::TopicExists => (
                "The topic exists with other rules than the requested ones.",
                "See its rules with `fanfare topic show NAME`, and change them with `fanfare topic set`.",
            ),
            Self::NoRoute => (
                "This node has nothing at this path. Behind a proxy, a path prefix may have been kept or \
                 removed by mistake.",
                "Compare the URL with the routes of the protocol; if you use a prefix, set `edge.base_path`.",
            ),
            Self::MethodNotAllowed => (
                "The path exists but does not support this method; `Allow` lists the methods it supports.",
                "Use the right method: POST to publish, GET to read.",
            ),
            Self::RateLimited => (
                "An address, a subject (the `sub` of tokens), an API key or a WebSocket exceeds its limit of \
                 requests, messages, bytes or frames per second, or of open sessions. `detail` says which. If \
                 `field` is `quota.rate`, the topic's tenant exceeds its quota.",
                "Slow down; keep one stream open instead of polling. The limits are `edge.per_ip`, \
                 `edge.per_subject`, `edge.per_key`, and the `--rate` of `fanfare quota set`. If all clients \
                 seem to come from one proxy, the operator can add it to `edge.trusted_proxies`.",
            ),
            Self::Overloaded => (
                "The node has no room for this now: too many unacknowledged messages, sessions or queued \
                 requests. If `field` is `quota`, the node is checking whether a tenant is still full.",
                "Retry with random delays. If this continues, `fanfare cluster status` names the cause: \
                 add a node or CPU cores, or raise the limit that it names.",
            ),
            Self::StorageFull => (
                "The free disk space of the node that leads the topic's shard is below its reserve, or what \
                 `retain_last` keeps exceeds the shard's share of `history.disk`.",
                "The operator has to free or add disk space; `fanfare cluster status` shows which node or \
                 shard is full.",
            ),
            Self::NoQuorum => (
                "The topic's shard has no leader now, or its leader cannot reach a majority of the replicas. \
                 Nothing was stored.",
                "Try again: electing a leader takes seconds. If this continues, check `fanfare cluster \
                 status`: start the nodes that are down. If nodes get too little CPU time, give them more, or \
                 raise `raft.election`.",
            ),
            Self::DeadlineExceeded => (
                "The publish timed out before the message was written to the log.",
                "Try again, with a longer `timeout` if this happens often.",
            ),
            Self::NotReady => (
                "This node cannot give a reliable answer: it does not know the topic's head, has not reached \
                 `min_position`, or has only just started.",
                "Ask another node; if all of them say this, check `fanfare cluster status`.",
            ),
            Self::Draining => (
                "The node is being stopped or drained; its clients move to the other nodes.",
                "Connect to another node with the cursor. No message is lost.",
            ),
            Self::OutcomeUnknown => (
                "The message was sent to the log, but the result is not known, for example because the leader \
                 failed. It may be stored, now or later.",
                "Send the same message with the same key and its age until there is a response.",
            ),
            Self::Internal => (
                "The node has a bug. Its log has the details under the `request_id`.",
                "Report it with the `request_id` and the node's log.",
            ),
            Self::SlowConsumer => (
                "The client has not read anything for a minute: it hangs, or its network does.",
                "Reconnect with the cursor to get what was missed. Read without pausing, or let the topic \
                 skip old messages for slow clients (`slow conflate`).",
            ),
            Self::HeartbeatTimeout => (
                "Nothing came from the client for twice the heartbeat and 10 s.",
                "Reconnect with the cursor; answer pings, which WebSocket libraries do by themselves.",
            ),
            Self::HelloTimeout => (
                "A WebSocket without `topic=` in its URL did not send `hello` within 10 s.",
                "Send `hello` first, or name the topics in the URL.",
            ),
            Self::SessionExpired => (
                "The session has reached the maximum age that the node allows.",
                "Reconnect with the cursor, to another node if you can.",
            ),
            Self::Disconnected => (
                "An operator ended the session with `fanfare disconnect`.",
                "Ask the operator; the client does not reconnect by itself.",
            ),
        }
    }
}

#[cfg(test)]
mod tests;
