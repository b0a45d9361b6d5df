"""A secured cluster with its own secrets, declaration files and webhook receiver."""

import base64
import secrets
import tomllib
from contextlib import ExitStack
from dataclasses import replace
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler
from pathlib import Path

import ottla
from standardwebhooks import Webhook

from system.harness.cli import Cli
from system.harness.dev import DevCluster
from system.harness.http import HttpServer


def changes(cli: Cli, *arguments: object, status: int = 0) -> set[str]:
    """Runs `ottla apply`, and returns the resources in its plan."""
    return {it["resource"] for it in cli.json("apply", *arguments, status=status)["changes"]}


def receiver(secret: str, pushed: list[tuple[str, str]]) -> HttpServer:
    """Collects the topic and key of each job with a valid signature."""

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers["Content-Length"]))
            job = Webhook(secret).verify(body, dict(self.headers))["data"]
            pushed.append((job["topic"], job["key"]))
            self.send_response_only(HTTPStatus.NO_CONTENT)
            self.end_headers()

    return HttpServer(Handler)


class Site:
    def __init__(self, folder: Path, nodes: int, stack: ExitStack) -> None:
        self.folder, self.stack = folder, stack
        self.password = secrets.token_hex()
        self.secret = "whsec_" + base64.b64encode(secrets.token_bytes()).decode()
        self.pushed: list[tuple[str, str]] = []
        origin = stack.enter_context(receiver(self.secret, self.pushed)).url
        self.url = f"{origin}/{secrets.token_hex()}"
        env = {"OTTLA_PUSH_ALLOW": origin, "OTTLA_AUTO_CREATE_TOPICS": "false"}
        self.cluster = stack.enter_context(
            DevCluster(folder / "nodes", "--secure", f"--nodes={nodes}", env=env)
        )
        self.cli = self.cluster.cli
        self.write("deploy.password", self.password)
        self.write("app.password", self.password)
        self.write("hooks.secret", self.secret)
        self.write("hooks.url", self.url)

    def write(self, name: str, text: str) -> Path:
        path = self.folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        return path

    def declare(self, template: str, team: str) -> Path:
        text = Path(__file__).with_name(template).read_text()
        return self.write(f"{team}-{template}", text.replace("$team", team))

    def add_team(self, team: str) -> None:
        assert changes(self.cli, self.declare("access.toml", team))
        assert changes(self.cli_of(team), self.declare("team.toml", team))

    def cli_of(self, team: str) -> Cli:
        env = {
            "OTTLA_BOOTSTRAP": self.cluster.bootstrap,
            "OTTLA_TLS_CA": str(self.cluster.ca),
            "OTTLA_USER": f"{team}-deploy",
            "OTTLA_PASSWORD": self.password,
        }
        return replace(self.cli, env=env)

    def connect(self, user: str) -> ottla.Client:
        login = ottla.Credentials(ca=self.cluster.ca, user=user, password=self.password)
        return self.stack.enter_context(ottla.Client(self.cluster.bootstrap, credentials=login))

    def export(self) -> str:
        text = self.cli("export")
        assert not any(it in text for it in (self.password, self.secret, self.url)), text
        return text

    def save(self, export: str) -> Path:
        """Saves an export with this site's secrets, except for the administrator's password."""
        declared = tomllib.loads(export)
        for user in declared["users"].values():
            if not user.get("superuser"):
                self.write(user["password_file"], self.password)
        for queue in declared["queues"].values():
            if push := queue.get("push"):
                self.write(push["secret_file"], self.secret)
                self.write(push["url_file"], self.url)
        return self.write("export.toml", export)
