//! Reports how fanfare differs from Centrifugo where no option is the cause. `.ci/centrifugo`
//! checks these texts against the behaviour of both servers.

use super::draft::Draft;
use super::notes::Kind;

struct Difference {
    kind: Kind,
    subject: &'static str,
    /// It is reported only if the name of some setting begins with this.
    needs: &'static str,
    text: &'static str,
}

const DIFFERENCES: &[Difference] = &[
    Difference {
        kind: Kind::Restriction,
        subject: "channel names",
        needs: "",
        text: "A channel may have characters outside ASCII, even without `channel_regex`.",
    },
    Difference {
        kind: Kind::Restriction,
        subject: "tokens",
        needs: "",
        text: "A token with both `subs` and `channels` subscribes to all of them. A client may \
               renew any subscription with a valid token, also a server-side one.",
    },
    Difference {
        kind: Kind::Restriction,
        subject: "history and presence",
        needs: "",
        text: "The server API's `presence`, `presence_stats` and `history_remove` succeed also in a \
               channel without presence or history. `history` also reads backwards from the offset \
               0 or from beyond the end, which is error 112 with an epoch.",
    },
    Difference {
        kind: Kind::Restriction,
        subject: "responses of proxies",
        needs: "centrifugo.proxy.",
        text: "A response may begin with a byte order mark.",
    },
    Difference {
        kind: Kind::Missing,
        subject: "responses of proxies",
        needs: "centrifugo.proxy.",
        text: "The body `null`, bad base64, and an `error` without a code count as a failed call. A \
               client is not told of a proxy's `expire_at`, and gets no further 25 s.",
    },
    Difference {
        kind: Kind::Missing,
        subject: "positions",
        needs: "",
        text: "A subscription has a position whenever it may recover, and only then. Publications \
               have an offset even without a history, and never an epoch. A message with \
               `skip_history` takes an offset, and a place in the history. After a recovery from a \
               cache, the reply has the offset before the latest publication.",
    },
    Difference {
        kind: Kind::Missing,
        subject: "replies",
        needs: "",
        text: "A request that both servers refuse can get another code. `sub_refresh` refuses a \
               token that is expired or not yet valid. A server-side `subscribe` or `unsubscribe` \
               that changes nothing sends no push.",
    },
];

pub fn explain(draft: &mut Draft) {
    for one in DIFFERENCES {
        if draft.has(one.needs) {
            draft.notes.add(one.kind, one.subject, one.text);
        }
    }
}
