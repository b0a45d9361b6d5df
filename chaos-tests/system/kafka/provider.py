"""An OAuth identity provider. It publishes its key, and issues a token for any client id."""

from __future__ import annotations

import base64
import http.server
import json
import time

import jwt
from cryptography.hazmat.primitives.asymmetric import rsa

AUDIENCE = "ottla"

key = rsa.generate_private_key(public_exponent=65537, key_size=2048)
public = json.loads(jwt.algorithms.RSAAlgorithm.to_jwk(key.public_key()))


def token(user: str, seconds: int = 600) -> str:
    now = int(time.time())
    claims = {"sub": user, "aud": AUDIENCE, "iat": now, "exp": now + seconds}
    return str(jwt.encode(claims, key, algorithm="RS256", headers={"kid": "first"}))


class Provider(http.server.BaseHTTPRequestHandler):
    def answer(self, body: object) -> None:
        data = json.dumps(body).encode()
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(data)))
        self.end_headers()
        self.wfile.write(data)

    def do_GET(self) -> None:
        self.answer({"keys": [public | {"kid": "first", "use": "sig"}]})

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"] or 0))
        login = base64.b64decode(self.headers["Authorization"].split()[1]).decode()
        user = login.partition(":")[0]
        self.answer({"access_token": token(user), "token_type": "Bearer", "expires_in": 600})

    def log_message(self, format: str, *args: object) -> None:
        pass
