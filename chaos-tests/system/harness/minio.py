"""A MinIO server on loopback, with TLS, one bucket and static keys."""

import secrets
import ssl
import urllib.request
from pathlib import Path

from .ports import reserve_ports
from .process import Process, run
from .s3 import BUCKET, PREFIX, node_environment
from .tools import conda

USER = "ottla"


class Minio:
    def __init__(self, folder: Path) -> None:
        self.folder, self.secret = folder, secrets.token_hex(16)
        (self.port,) = reserve_ports(1)
        self.process: Process | None = None
        self.objects = folder / "data" / BUCKET / PREFIX
        self.objects.parent.mkdir(parents=True)
        self.certificate = folder / "public.crt"
        command = ["openssl", "req", "-x509", "-nodes", "-newkey", "ec", "-subj", "/CN=minio"]
        command += ["-pkeyopt", "ec_paramgen_curve:P-256", "-addext", "subjectAltName=IP:127.0.0.1"]
        command += ["-addext", "basicConstraints=critical,CA:FALSE"]
        command += ["-keyout", str(folder / "private.key"), "-out", str(self.certificate)]
        run(*command)

    def start(self) -> None:
        command: list[str | Path] = [conda("minio"), "server"]
        command += [self.folder / "data", "--certs-dir", self.folder]
        command += ["--address", f"127.0.0.1:{self.port}"]
        settings = {"MINIO_ROOT_USER": USER, "MINIO_ROOT_PASSWORD": self.secret}
        settings |= {f"MINIO_{name}": "off" for name in ("UPDATE", "CALLHOME_ENABLE", "BROWSER")}
        self.process = Process(command, self.folder / "minio.log", settings)
        self.process.wait_ready(self.is_ready)

    def is_ready(self) -> bool:
        context = ssl.create_default_context(cafile=self.certificate)
        direct = urllib.request.ProxyHandler({})
        opener = urllib.request.build_opener(direct, urllib.request.HTTPSHandler(context=context))
        try:
            with opener.open(f"https://127.0.0.1:{self.port}/minio/health/cluster", timeout=5):
                return True
        except OSError:
            return False

    def close(self) -> None:
        if self.process:
            self.process.kill()

    def node_environment(self, port: int | None = None) -> dict[str, str]:
        """The variables with which nodes use this server, directly or through a proxy's port."""
        common = node_environment(f"https://127.0.0.1:{port or self.port}", USER, self.secret)
        return common | {"SSL_CERT_FILE": str(self.certificate)}
