"""A minimal schema registry: the routes that Confluent's serializers and Ottla request."""

import base64
import http.server
import json
import pathlib
import urllib.parse
import uuid

from google.protobuf.descriptor_pb2 import FileDescriptorProto

from system.harness.http import HttpServer

CREDENTIALS = "reader:pass:w0rd"
PROTOS = pathlib.Path(__file__).resolve().parent / "protos"
NOT_FOUND = 404, {"error_code": 40403, "message": "Schema not found"}


class Registry(HttpServer):
    def __init__(self):
        super().__init__(Handler)
        self.schemas, self.subjects, self.requests = [], {}, []
        # The Python serializer registers a base64 descriptor; real registries return source text.
        self.protobuf_as_text = False

    def respond(self, method, path, body):
        match method, path:
            case "POST", ["subjects", subject, "versions"]:
                if body not in self.schemas:
                    self.schemas.append(body)
                versions = self.subjects.setdefault(subject, [])
                if body not in versions:
                    versions.append(body)
                return self.version(subject, versions.index(body) + 1)
            case "POST", ["subjects", subject] if body in self.subjects.get(subject, []):
                return self.version(subject, self.subjects[subject].index(body) + 1)
            case "GET", ["subjects", subject, "versions", version]:
                return self.version(subject, int(version))
            case "GET", ["schemas", "ids", number] if 0 < int(number) <= len(self.schemas):
                return 200, self.render(self.schemas[int(number) - 1])
            case "GET", ["schemas", "guids", guid]:
                for schema in self.schemas:
                    if guid == guid_of(schema):
                        return 200, self.render(schema)
        return NOT_FOUND

    def version(self, subject, version):
        versions = self.subjects.get(subject, [])
        if not 0 < version <= len(versions):
            return NOT_FOUND
        schema = versions[version - 1]
        ids = {"id": self.schemas.index(schema) + 1, "guid": guid_of(schema)}
        return 200, self.render(schema) | ids | {"subject": subject, "version": version}

    def render(self, schema):
        # Registries omit empty references, and the type if it is Avro.
        schema = {name: value for name, value in schema.items() if value and value != "AVRO"}
        if self.protobuf_as_text and schema.get("schemaType") == "PROTOBUF":
            file = FileDescriptorProto.FromString(base64.b64decode(schema["schema"]))
            schema["schema"] = (PROTOS / file.name).read_text()
        return schema


def guid_of(schema):
    return str(uuid.uuid5(uuid.NAMESPACE_OID, json.dumps(schema, sort_keys=True)))


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        body = self.rfile.read(int(self.headers.get("content-length", 0)))
        path = urllib.parse.urlsplit(self.path).path
        self.server.requests.append(path)
        expected = "Basic " + base64.b64encode(CREDENTIALS.encode()).decode()
        if self.headers.get("authorization") == expected:
            # Split first: a subject may contain an encoded slash.
            parts = [urllib.parse.unquote(part) for part in path.split("/")[1:]]
            status, response = self.server.respond(self.command, parts, json.loads(body or "null"))
        else:
            status, response = 401, {"error_code": 401, "message": "Unauthorized"}
        data = json.dumps(response).encode()
        self.send_response(status)
        self.send_header("content-type", "application/vnd.schemaregistry.v1+json")
        self.send_header("content-length", str(len(data)))
        self.end_headers()
        self.wfile.write(data)

    do_POST = do_GET

    def log_message(self, *_):
        pass
