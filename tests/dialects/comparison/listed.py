"""The differences that are tolerated, each with the words by which the manual and the import's report describe it."""

from collections.abc import Callable
from dataclasses import dataclass

from .configuration import namespace
from .difference import Difference, Step

Test = Callable[[Difference], object]
READS = ("history", "presence", "presence_stats")
SUBSCRIBED = ("connect", "subscribe", "push subscribe")
POSITION = ("recoverable", "positioned", "epoch", "offset", "was_recovering")
ANY, REFUSED = ".*", "(error|close) .*"
REFUSALS = ("token: another key", "token: unsigned", "token: expired", "token: another channel", "answer: error",
            "answer: Error", "answer: disconnect", "answer: Disconnect", "answer: status 403")


@dataclass
class Listed:
    phrase: str
    # If it is set, the report must name this option of the channel's namespace. `{}` stands for the command.
    option: str
    matches: Test


LISTED: list[Listed] = []


def listed(phrase: str, option: str = "") -> Callable[[Test], None]:
    return lambda matches: LISTED.append(Listed(phrase, option, matches))


def find(difference: Difference) -> Listed | None:
    return next((one for one in LISTED if one.matches(difference)), None)


def is_guest(d: Difference) -> bool:
    return any(one.client and one.client.name == d.client and not one.client.user for one in d.steps)


def claims(d: Difference) -> dict[str, object]:
    token = d.step.params.get("token")
    return {name.lower(): value for name, value in token.claims.items()} if token else {}


def subscription(d: Difference) -> Step | None:
    """Returns the client's last `subscribe` for the channel."""
    own = (one for one in reversed(d.accepted) if one.client and one.client.name == d.client)
    return next((one for one in own if one.method == "subscribe"), None)


def may(d: Difference, action: str) -> bool:
    """Returns true if the namespace allows something to the client while it is subscribed."""
    allowed = {whom for whom in ("client", "subscriber", "anonymous") if f"allow_{action}_for_{whom}" in d.options}
    return bool(allowed - {"anonymous"}) and ("anonymous" in allowed or not is_guest(d))


def unchecked(d: Difference) -> str:
    """Returns the outcomes that fanfare may have where it lacks a check at which Centrifugo has stopped."""
    action = d.step.method.removesuffix("_stats")
    has_right = not d.step.client or claims(d) or d.step.answers or may(d, action)
    return ANY if has_right and not d.after(*REFUSALS) else REFUSED


def may_recover(d: Difference) -> bool:
    return "allow_recovery" in d.options or may(d, "history")


def had(d: Difference, *labels: str) -> bool:
    return any(not one.labels.isdisjoint(labels) for one in d.accepted)


def is_change(d: Difference) -> bool:
    return d.source in ("push join", "push leave") and d.member == "events"


def is_extra_change(d: Difference) -> bool:
    return is_change(d) and not d.centrifugo


def without_channel_info(value: object) -> object:
    if not isinstance(value, dict):
        return value
    return {name: without_channel_info(member) for name, member in value.items() if name != "chan_info"}


# Connections and tokens


@listed("A client without a token can connect")
def no_token(d: Difference) -> object:
    return d.source == "connect" and not claims(d) and not d.step.answers and d.outcomes("close 3501", "ok")


@listed("A token without `sub` connects")
def guest_token(d: Difference) -> object:
    return d.source == "connect" and is_guest(d) and d.outcomes("close 3507", "ok|error 109")


@listed("token with both `subs` and `channels`")
def both_lists(d: Difference) -> object:
    return d.member == "subs" and {"subs", "channels"} <= claims(d).keys() and d.allows_more


@listed("has a claim in two letter cases")
def two_spellings(d: Difference) -> object:
    has_both = d.after("token: another Client") and "client" in d.step.params["token"].claims
    return has_both and d.outcomes("close 3500", "ok")


@listed("A client may renew any subscription with a valid token")
def unexpected_refresh(d: Difference) -> object:
    return d.source == "sub_refresh" and d.was_subscribed and d.outcomes("close 3501", unchecked(d))


@listed("A token before its `nbf` is invalid")
def early_token(d: Difference) -> object:
    is_refused = d.outcomes("ok" if d.source == "sub_refresh" else "error 109|close 3005", "close 3500|error 103")
    return d.after("token: valid soon", "token: not yet valid") and is_refused


@listed("`sub_refresh` refuses an expired token")
def stale_refresh(d: Difference) -> object:
    labels = ("expired", "just expired", "exp 0", "expired in capitals")
    return d.source == "sub_refresh" and d.after(*(f"token: {one}" for one in labels)) and d.outcomes("ok", "error 109")


# Channels and permissions


@listed("a namespace that is not listed")
def unlisted_namespace(d: Difference) -> object:
    if d.source in ("connect", "refresh"):
        return "unlisted:" in f"{d.step.params}{d.step.answers}" and d.outcomes("error 102", unchecked(d))
    return namespace(d.channel) == "unlisted" and d.outcomes("error 102", unchecked(d))


@listed("may have characters outside ASCII")
def not_ascii(d: Difference) -> object:
    is_concerned = not d.channel.isascii() and "channel_regex" not in d.options
    return is_concerned and (d.outcomes("error 107", unchecked(d)) or (d.source.endswith("proxy") and not d.centrifugo))


@listed("has this right only while it is subscribed", "allow_{}_for_client")
def reserved_channel(d: Difference) -> object:
    is_reserved = d.channel.startswith("$") or ("#" in d.channel and "allow_user_limited_channels" in d.options)
    is_refused = d.outcomes("ok|error 112", "error 103")
    return d.source in ("publish", *READS) and is_reserved and not d.was_subscribed and is_refused


@listed("A guest may not subscribe to `NAME#`")
def channel_of_guests(d: Difference) -> object:
    is_reserved = d.channel.endswith("#") and "allow_user_limited_channels" in d.options
    return d.source == "subscribe" and is_reserved and is_guest(d) and not claims(d) and d.outcomes("ok", "error 103")


@listed("`auth.anonymous` would also", "allow_{}_for_anonymous")
def guest_without_grant(d: Difference) -> object:
    needs_grant = not claims(d) and not d.step.answers and not d.was_subscribed
    return is_guest(d) and needs_grant and d.outcomes("ok|error 112", "error 103")


@listed("can read the history without subscribing", "allow_history_for_subscriber")
def history_before_subscribing(d: Difference) -> object:
    is_answered = d.source == "history" and d.outcomes("error 103", "ok|error 112")
    return is_answered and may(d, "history") and not d.was_subscribed


# History and recovery


@listed("A message with `skip_history` takes an offset")
def skipped(d: Difference) -> object:
    if "history_size" not in d.options or not had(d, "publish: skip_history"):
        return False
    if d.source == "api history" and d.member == "publications":
        return d.centrifugo and d.centrifugo[1:] == (d.fanfare or [])
    if d.source == "api history":
        return d.member == "offset" and d.fanfare == (d.centrifugo or 0) + 1
    return d.after("publish: skip_history") and d.member in ("offset", "epoch") and not d.centrifugo


@listed("has a position whenever it may recover")
def position_of_subscription(d: Difference) -> object:
    if d.source not in SUBSCRIBED:
        return False
    if "history_size" not in d.options:
        return d.member in (*POSITION, "recovered") and not d.fanfare
    if not d.centrifugo:
        return d.member in POSITION and may_recover(d)
    reply = d.step.reply.get("subs", {}).get(d.channel, d.step.reply)
    return d.member in POSITION and d.member != "recoverable" and not d.fanfare and not reply.get("recoverable")


@listed("Publications have an offset even without a history, and never an epoch")
def position_of_publication(d: Difference) -> object:
    if d.source in ("push pub", "stored pub") and d.member == "epoch":
        return not d.fanfare
    is_publication = d.source in ("push pub", "api publish") and "history_size" not in d.options
    return is_publication and d.member in ("offset", "epoch") and not d.centrifugo


@listed("the reply has the offset before the latest publication")
def cache_offset(d: Difference) -> object:
    is_cached = d.source == "subscribe" and "force_recovery_mode" in d.options and d.step.reply.get("recovered")
    return is_cached and d.member == "offset" and (d.fanfare or 0) == d.steps[-2].reply.get("offset", 0) - 1


@listed("`history` also reads backwards from the offset 0 or from beyond the end")
def odd_since(d: Difference) -> object:
    if d.step.method != "history" or "since" not in d.step.params:
        return False
    if d.after("position: ahead"):
        return d.member == "publications" and d.step.params.get("reverse")
    is_before_start = d.step.params.get("reverse") and not d.step.params["since"]["offset"]
    return is_before_start and d.outcomes("error 10[07]", "ok|error 112|error 103")


@listed("from beyond the end can get error 112")
def beyond_the_end(d: Difference) -> object:
    return d.step.method == "history" and d.after("position: ahead") and d.outcomes("ok", "error 112")


# Presence


@listed("can also list the members", "presence")
def members_without_presence(d: Difference) -> object:
    is_answered = d.source in ("presence", "presence_stats") and d.outcomes("error 108", "ok")
    return is_answered and d.was_subscribed and may(d, "presence")


@listed("can also request joins and leaves", "join_leave")
def joins_without_option(d: Difference) -> object:
    has_asked = (step := subscription(d)) and step.params.get("join_leave") and may(d, "presence")
    return is_extra_change(d) and has_asked and "join_leave" not in d.options and "presence" in d.options


@listed("the override `force_push_join_leave` shows the joins of all members")
def pushed_by_override(d: Difference) -> object:
    return is_extra_change(d) and "join_leave" not in d.options and had(d, "override: force_push_join_leave True")


@listed("Unless a namespace has both `join_leave` and `force_push_join_leave`")
def unannounced_override(d: Difference) -> object:
    if not is_change(d) or d.fanfare or {"join_leave", "force_push_join_leave"} <= d.options.keys():
        return False
    if "join_leave" not in d.options:
        return had(d, "override: join_leave True")
    has_no_members = "presence" not in d.options and had(d, "override: force_push_join_leave True")
    return has_no_members or had(d, "override: presence False")


@listed("can also deny what the client itself requests")
def denied_by_override(d: Difference) -> object:
    if d.fanfare or not (step := subscription(d)):
        return False
    if is_change(d):
        return "override: force_push_join_leave False" in step.labels and "presence" not in d.options
    is_position = d.source == "subscribe" and d.member in (*POSITION, "recovered")
    return is_position and d.after("override: force_recovery False") and not may(d, "history")


@listed("A member keeps the `info` with which it has joined")
def stale_info(d: Difference) -> object:
    is_member = d.member == "presence" or (d.source, d.member) == ("push leave", "info")
    is_refreshed = any(one.method == "sub_refresh" for one in d.accepted)
    return is_member and is_refreshed and without_channel_info(d.centrifugo) == without_channel_info(d.fanfare)


# Proxies


@listed("may begin with a byte order mark")
def byte_order_mark(d: Difference) -> object:
    return d.after("answer: byte order mark") and d.outcomes("error 100", "ok")


@listed("The body `null`, bad base64, and an `error` without a code")
def malformed_answer(d: Difference) -> object:
    is_malformed = d.after("answer: null", "answer: error without a code", "answer: bad base64")
    return is_malformed and d.outcomes(ANY, "error 100")


@listed("JSON other than a valid `result` from a refresh proxy")
def malformed_renewal(d: Difference) -> object:
    labels = ("list", "false", "list result", "false result", "error as text", "code as text", "expire_at as text",
              "result and error", "bad base64")
    has_ended = d.fanfare in ([{"outcome": "close 3005"}], [{"code": 2501}]) or d.outcomes("close 3004", "close 3005")
    return d.step.method == "expiry" and d.after(*(f"answer: {one}" for one in labels)) and has_ended


@listed("that the subscribe proxy has admitted may request recovery, joins and leaves")
def requests_through_proxy(d: Difference) -> object:
    if not (step := subscription(d)) or not step.answers:
        return False
    is_resumed = d.member == "offset" and (d.fanfare or 0) == step.params.get("offset")
    if d.source == "subscribe" and (is_resumed or (d.member == "recovered" and d.fanfare)):
        return not step.reply.get("recoverable") and may_recover(d)
    return is_extra_change(d) and step.params.get("join_leave") and may(d, "presence")


@listed("A client is not told of a proxy's `expire_at`")
def silent_expiry(d: Difference) -> object:
    return d.source in d.step.answers and d.member in ("expires", "ttl") and not d.fanfare


@listed("The RPC proxy gets every method")
def rpc_namespace(d: Difference) -> object:
    is_asked = d.outcomes("error 104", unchecked(d)) or (d.source == "rpc proxy" and not d.centrifugo)
    return d.step.params.get("method") == "unlisted:sum" and is_asked


# The server API


@listed("takes a payload of at most")
def large_payload(d: Difference) -> object:
    return d.after("publish: large") and d.outcomes("ok", "error 107")


@listed("16 tags")
def many_tags(d: Difference) -> object:
    return d.after("publish: 17 tags") and d.outcomes("ok", "error 107")


@listed("also in a channel without presence")
def api_without_feature(d: Difference) -> object:
    return d.source in ("api presence", "api presence_stats") and d.outcomes("error 108", "ok")


@listed("leaves an existing subscription as it is")
def needless_order(d: Difference) -> object:
    if d.member != "events" or len(d.fanfare) >= len(d.centrifugo):
        return False
    if d.step.name == "api subscribe" and d.source == "push join":
        return [one for one in d.centrifugo if one["info"]["client"] not in d.step.subscribers] == d.fanfare
    method = "subscribe" if d.was_subscribed else "unsubscribe"
    return (d.step.name, d.source) == (f"api {method}", f"push {method}")


@listed("A request that both servers refuse can get another code")
def other_code(d: Difference) -> object:
    has_ended = d.after("token: past expire_at", "token: past Expire_At")
    return any([
        d.source in READS and d.outcomes("error 108", "error 103"),
        d.source == "rpc" and d.outcomes("error 108", "error 104"),
        d.source == "sub_refresh" and d.outcomes("close 3500", "error 103"),
        d.source == "subscribe" and "channel_regex" in d.options and d.outcomes("error 105", "error 107"),
        has_ended and d.outcomes("error 110|close 3010", "error 109|close 3005"),
        d.after("token: bad base64") and d.outcomes("error 100", "close 3500|error 103"),
        d.after("publish: numeric tag") and d.outcomes("status 400", "error 107"),
    ])
