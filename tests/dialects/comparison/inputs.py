"""What an application's backend makes: tokens, and the answers of proxies. Each oddity has a label."""

import json
from base64 import b64encode
from dataclasses import dataclass
from random import Random
from time import time
from typing import Any

from .configuration import SECRET, Configuration, Object

HOUR = 3600
ENCODED = b64encode(b'{"encoded":true}').decode()
REFUSAL = {"code": 403, "message": "backend: no"}
DISMISSAL = {"code": 4501, "reason": "backend: leave"}
# The members of these belong to the application.
OPAQUE = ("data", "info", "meta", "tags", "subs")


@dataclass
class Token:
    claims: Object
    key: str = SECRET
    algorithm: str = "HS256"


@dataclass
class Answer:
    body: str
    status: int = 200
    is_late: bool = False


def in_seconds(seconds: int) -> int:
    return int(time()) + seconds


def capitalized(value: Any) -> Any:
    if not isinstance(value, dict):
        return value
    return {name.title(): member if name in OPAQUE else capitalized(member) for name, member in value.items()}


class Inputs:
    def __init__(self, rng: Random, config: Configuration) -> None:
        self.rng, self.config = rng, config
        self.labels: set[str] = set()

    def some(self, chance: float, **members: Any) -> Object:
        return {name: value for name, value in members.items() if self.rng.random() < chance}

    def odd(self, prefix: str, choices: Object) -> Any:
        label = self.rng.choice(list(choices))
        self.labels.add(f"{prefix}: {label}")
        return choices[label]

    def info(self) -> Object:
        return self.some(0.4, info={"n": self.rng.randrange(100)}) | self.some(0.1, b64info=ENCODED)

    def subscription(self) -> Object:
        options = self.info()
        if self.rng.random() < 0.15:
            names = ("presence", "join_leave", "force_push_join_leave", "force_recovery")
            choices = {f"{name} {value}": {name: {"value": value}} for name in names for value in (True, False)}
            options["override"] = self.odd("override", choices)
        return options

    def valid_token(self, claims: Object) -> Token:
        wanted = self.config.client["token"]
        return Token({name[:3]: wanted[name] for name in ("audience", "issuer") if name in wanted} | claims)

    def token(self, claims: Object, odd: float) -> Token:
        claims = self.valid_token(self.some(0.5, exp=in_seconds(HOUR), iat=in_seconds(-5)) | claims).claims
        if self.rng.random() >= odd:
            return Token(claims)
        past, future = in_seconds(-HOUR), in_seconds(2 * HOUR)
        changes: dict[str, Object] = {
            "expired": {"exp": past}, "just expired": {"exp": in_seconds(-2)}, "exp 0": {"exp": 0},
            "exp as text": {"exp": str(future)}, "exp with a fraction": {"exp": future + 0.5},
            "not yet valid": {"nbf": future}, "valid soon": {"nbf": in_seconds(25)},
            "issued in the future": {"iat": future},
            "expire_at": {"expire_at": future}, "expire_at 0": {"expire_at": 0}, "past expire_at": {"expire_at": past},
            "past Expire_At": {"Expire_At": past}, "another user": {"sub": claims["sub"] and f"{claims['sub']}x"},
            "numeric user": {"sub": 7}, "another channel": {"channel": "another"}, "no channel": {"channel": ""},
            "another client": {"client": "another"}, "another Client": {"Client": "another"},
            "another audience": {"aud": "another"}, "two audiences": {"aud": ["another", "shop"]},
            "another issuer": {"iss": "another"}, "bad base64": {"b64info": "!"}, "unknown claim": {"role": "admin"},
        }
        token: Token = self.odd("token", {
            **{label: Token(claims | change) for label, change in changes.items()},
            "another key": Token(claims, key=SECRET[::-1]), "unsigned": Token(claims, "", "none"),
            "HS512": Token(claims, algorithm="HS512"), "capitals": Token(capitalized(claims)),
            "expired in capitals": Token(capitalized(claims | {"exp": past})),
        })
        return token

    def answer(self, result: Object, odd: float) -> Answer:
        usual = json.dumps({"result": result})
        if self.rng.random() >= odd:
            return Answer(usual)
        bodies = {
            "error": {"error": REFUSAL}, "temporary error": {"error": REFUSAL | {"temporary": True}},
            "disconnect": {"disconnect": DISMISSAL}, "Error": capitalized({"error": REFUSAL}),
            "Disconnect": capitalized({"disconnect": DISMISSAL}), "Result": capitalized({"result": result}),
            "result and error": {"result": result, "error": REFUSAL},
            "error and disconnect": {"error": REFUSAL, "disconnect": DISMISSAL},
            "null error": {"result": result, "error": None, "disconnect": None},
            "error without a code": {"error": {"message": "backend: no"}}, "error as text": {"error": "no"},
            "code as text": {"error": {"code": "403"}}, "empty object": {}, "null": None, "list": [], "false": False,
            "null result": {"result": None}, "empty result": {"result": {}}, "false result": {"result": False},
            "list result": {"result": []}, "no envelope": result, "unknown member": {"result": result | {"ok": False}},
            "numeric user": {"result": result | {"user": 7}}, "expired": {"result": result | {"expired": True}},
            "past expire_at": {"result": result | {"expire_at": in_seconds(-HOUR)}},
            "expire_at as text": {"result": result | {"expire_at": str(in_seconds(HOUR))}},
            "bad base64": {"result": result | {"b64data": "!", "b64info": "!"}},
        }
        answer: Answer = self.odd("answer", {
            **{label: Answer(json.dumps(body)) for label, body in bodies.items()},
            **{f"status {status}": Answer(usual, status) for status in (201, 204, 307, 308, 403, 500)},
            "no body": Answer(""), "HTML": Answer("<p>Log in</p>"), "cut": Answer(usual[:-1]),
            "trailing text": Answer(f"{usual} Warning"), "byte order mark": Answer(f"\ufeff{usual}"),
            "late": Answer(usual, is_late=True),
        })
        return answer
