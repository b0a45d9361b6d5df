"""An identity provider: publishes its key, and gives tokens to clients with their names as ids
(OAuth's client credentials). Prints its address and a token for each user that it is told, as
JSON, and ends with its input: `provider.py AUDIENCE USER…`"""

from __future__ import annotations

import base64
import http.server
import json
import sys
import threading
import time

import jwt
from cryptography.hazmat.primitives.asymmetric import rsa

audience, *users = sys.argv[1:]
key = rsa.generate_private_key(public_exponent=65537, key_size=2048)
public = json.loads(jwt.algorithms.RSAAlgorithm.to_jwk(key.public_key()))


def token(user: str) -> str:
    now = int(time.time())
    claims = {"sub": user, "aud": audience, "iat": now, "exp": now + 600}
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


server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Provider)
threading.Thread(target=server.serve_forever, daemon=True).start()
address = f"http://127.0.0.1:{server.server_port}"
print(json.dumps({"address": address, "tokens": {user: token(user) for user in users}}), flush=True)
sys.stdin.read()
