"""A schema registry that knows one Avro schema, with id 1."""

import http.server
import json

SCHEMA = {"type": "record", "name": "Order", "fields": [{"name": "item", "type": "string"}]}


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(200 if self.path == "/schemas/ids/1" else 404)
        self.end_headers()
        self.wfile.write(json.dumps({"schema": json.dumps(SCHEMA)}).encode())

    def log_message(self, *_: object) -> None:
        pass
