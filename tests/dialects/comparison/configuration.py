"""Seeded configurations of Centrifugo."""

from random import Random
from typing import Any

Object = dict[str, Any]

HOST = "127.0.0.1"
SECRET = "the secret that signs the tokens of the comparison, which is long enough for HS512"
API_KEY = "the-api-key-of-the-comparison"
# Proxies pass this header on, so that the backend knows which connection a call is about.
CONNECTION_HEADER = "X-Connection"
# This is enough for a busy machine, and less than the 10 s that both servers allow for connecting.
PROXY_TIMEOUT = 8
# Centrifugo ends expired subscriptions and renews members at this interval. Most sessions are shorter, which matters
# because a renewal can restore a member that is just leaving.
SWEEP_INTERVAL = 15
NAMESPACES = [f"ns{number}" for number in range(12)]


def flags(rng: Random, **chances: float) -> Object:
    return {name: True for name, chance in chances.items() if rng.random() < chance}


def channel_options(rng: Random) -> Object:
    options = flags(rng, allow_subscribe_for_client=0.7, allow_subscribe_for_anonymous=0.3, presence=0.6,
                    join_leave=0.5, force_push_join_leave=0.4, allow_user_limited_channels=0.4,
                    subscribe_proxy_enabled=0.3, publish_proxy_enabled=0.3, sub_refresh_proxy_enabled=0.25)
    for action in ("publish", "history", "presence"):
        options |= flags(rng, **{f"allow_{action}_for_{whom}": 0.4 for whom in ("client", "subscriber", "anonymous")})
    if rng.random() < 0.7:
        options |= {"history_size": rng.choice([1, 3, 10, 100]), "history_ttl": "600s"}
        options |= flags(rng, force_recovery=0.6, allow_recovery=0.3, force_positioning=0.2, allow_positioning=0.2)
        if options.get("force_recovery") and rng.random() < 0.25:
            options["force_recovery_mode"] = "cache"
    if rng.random() < 0.15:
        options["channel_regex"] = rng.choice(["^[a-z0-9]+$", r"^room\d", "^[^.]+$"])
    return options


class Configuration:
    def __init__(self, rng: Random, port: int, backend: str) -> None:
        shared = {"timeout": f"{PROXY_TIMEOUT}s", "http_headers": [CONNECTION_HEADER, "Cookie"],
                  **flags(rng, include_connection_meta=0.5, binary_encoding=0.15)}

        def proxy(kind: str) -> Object:
            return {"endpoint": f"{backend}/{kind}", **shared}

        self.namespaces = {name: channel_options(rng) for name in ["", *NAMESPACES]}
        self.client: Object = {
            "token": {"hmac_secret_key": SECRET, **{name: "shop" for name in flags(rng, audience=0.3, issuer=0.3)}},
            "proxy": {kind: {"enabled": True, **proxy(kind)} for kind in flags(rng, connect=0.6, refresh=0.4)},
            "presence_update_interval": f"{SWEEP_INTERVAL}s",
            **flags(rng, allow_anonymous_connect_without_token=0.4, disallow_anonymous_connection_tokens=0.15),
        }
        if rng.random() < 0.25:
            personal = {"enabled": True, "personal_channel_namespace": rng.choice(["", NAMESPACES[0]])}
            self.client["subscribe_to_user_personal_channel"] = personal
        self.file: Object = {
            "usage_stats": {"disabled": True},
            "http_server": {"address": HOST, "port": port},
            "http_api": {"key": API_KEY},
            "client": self.client,
            "channel": {
                "proxy": {kind: proxy(kind) for kind in ("subscribe", "publish", "sub_refresh")},
                "without_namespace": self.namespaces[""],
                "namespaces": [{"name": name, **self.namespaces[name]} for name in NAMESPACES],
            },
        }
        if rng.random() < 0.7:
            self.file["rpc"] = {"proxy": proxy("rpc"), "without_namespace": {"proxy_enabled": True}}

    def options(self, channel: str) -> Object:
        return self.namespaces.get(namespace(channel), {})


def namespace(channel: str) -> str:
    return channel.removeprefix("$").partition(":")[0] if ":" in channel else ""
