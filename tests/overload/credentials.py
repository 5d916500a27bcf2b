"""Tokens, and the certificate of the scenario with TLS."""

import base64
import hmac
import ipaddress
import json
import time
from datetime import UTC, datetime, timedelta
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, PublicFormat

from .wire import HOST

SECRET = "a-secret-for-this-test-only-0123456789"
DIALECT_SECRET = "another-secret-for-this-test-0123456789"
PUSHER_APP, PUSHER_KEY = "noisy", "noisy-key"
LIFETIME = timedelta(hours=1)  # This outlasts a run of all scenarios.


def write_certificate(certificate: Path, private: Path) -> None:
    key = ec.generate_private_key(ec.SECP256R1())
    name, today = x509.Name.from_rfc4514_string("CN=overload"), datetime.now(UTC)
    hosts = x509.SubjectAlternativeName([x509.IPAddress(ipaddress.ip_address(HOST))])
    builder = x509.CertificateBuilder(name, name, key.public_key(), x509.random_serial_number())
    builder = builder.not_valid_before(today - LIFETIME).not_valid_after(today + LIFETIME)
    certificate.write_bytes(builder.add_extension(hosts, critical=False).sign(key, SHA256()).public_bytes(Encoding.PEM))
    private.touch(0o600)
    private.write_bytes(key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))


class RsaKey:
    """A new key of a token issuer, whose public part is written to a file."""

    def __init__(self, public: Path) -> None:
        self.key = rsa.generate_private_key(public_exponent=65537, key_size=2048)
        public.write_bytes(self.key.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo))

    def sign(self, text: bytes) -> bytes:
        return self.key.sign(text, padding.PKCS1v15(), SHA256())


def token(subject: str, key: RsaKey | None = None, **grants: list[str] | bool) -> str:
    """Signs with the key (RS256), or else with the nodes' secret (HS256)."""
    def encode(raw: bytes) -> bytes:
        return base64.urlsafe_b64encode(raw).rstrip(b"=")

    issued = int(time.time())
    claims = {"sub": subject, "iat": issued, "exp": issued + LIFETIME.seconds, "fanfare": grants}
    text = b".".join(encode(json.dumps(part).encode()) for part in ({"alg": "RS256" if key else "HS256"}, claims))
    signature = key.sign(text) if key else hmac.digest(SECRET.encode(), text, "sha256")
    return (text + b"." + encode(signature)).decode()


ADMIN = token("operator", admin=True, subscribe=[">"], publish=[">"])
