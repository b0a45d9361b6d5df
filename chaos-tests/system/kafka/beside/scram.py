"""The client side of SCRAM-SHA-256 (RFC 5802). All test users have the same password."""

import base64
import functools
import hashlib
import hmac
import secrets

from system.harness.kafka import PASSWORD

from .protocol import Message

MECHANISM = "SCRAM-SHA-256"
SALT = b"salt-of-a-test-user"
ITERATIONS = 4096

# No channel binding and no authorization identity.
HEADER = b"n,,"


@functools.cache
def salted(password: str, salt: bytes, iterations: int) -> bytes:
    return hashlib.pbkdf2_hmac("sha256", password.encode(), salt, iterations)


def credential(user: str) -> Message:
    """An upsertion for AlterUserScramCredentials."""
    secret = {"Salt": SALT, "SaltedPassword": salted(PASSWORD, SALT, ITERATIONS)}
    return {"Name": user, "Mechanism": 1, "Iterations": ITERATIONS, **secret}


def client_first(user: str) -> bytes:
    return HEADER + f"n={user},r={secrets.token_hex(16)}".encode()


def client_final(first: bytes, challenge: bytes, password: str) -> bytes:
    fields = dict(field.split(b"=", 1) for field in challenge.split(b","))
    secret = salted(password, base64.b64decode(fields[b"s"]), int(fields[b"i"]))
    key = hmac.digest(secret, b"Client Key", "sha256")
    final = b"c=" + base64.b64encode(HEADER) + b",r=" + fields[b"r"]
    transcript = b",".join([first.removeprefix(HEADER), challenge, final])
    signature = hmac.digest(hashlib.sha256(key).digest(), transcript, "sha256")
    proof = bytes(a ^ b for a, b in zip(key, signature, strict=True))
    return final + b",p=" + base64.b64encode(proof)
