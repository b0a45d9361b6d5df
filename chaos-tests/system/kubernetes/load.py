"""A client in a pod, which writes and reads for as long as a test runs."""

import json
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

from system.harness.loop import Loop
from system.harness.process import LineProcess
from system.harness.wait import wait_until

from .installation import Installation

TOPIC, KEYS = "load", 31
PASSWORD = "of an ordinary user"

# Seconds of delay that no failover explains.
OUTAGE = 20


def client_pod(image: str, certificates: str) -> object:
    env = {"OTTLA_BOOTSTRAP": "ottla.ottla.svc.cluster.local:7401"}
    if certificates:
        env |= {"OTTLA_TLS_CA": "/certs/ca.crt", "OTTLA_USER": "shop", "OTTLA_PASSWORD": PASSWORD}
    container = {
        "name": "client",
        "image": image,
        "args": ["consume", TOPIC, "--from=start", "--timeout=10m"],
        "env": [{"name": name, "value": value} for name, value in env.items()],
        "volumeMounts": [{"name": "certs", "mountPath": "/certs"}],
        "securityContext": {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}},
    }
    secret = {"secretName": certificates or "absent", "optional": True}
    spec = {
        "containers": [container],
        "volumes": [{"name": "certs", "secret": secret}],
        "securityContext": {"runAsNonRoot": True, "seccompProfile": {"type": "RuntimeDefault"}},
        "restartPolicy": "Never",
        "automountServiceAccountToken": False,
        "terminationGracePeriodSeconds": 1,
    }
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "client"}, "spec": spec}


class Load:
    def __init__(self, site: Installation, stack: ExitStack) -> None:
        kubectl, log = [*site.prefix, "kubectl", "-n", "ottla"], site.folder / "client.log"
        produce = ["ottla", "produce", TOPIC, "--acks=all", "--key-separator=:", "--timeout=10m"]
        self.reader = stack.enter_context(LineProcess([*kubectl, "logs", "-f", "client"], log))
        self.writer = stack.enter_context(
            LineProcess([*kubectl, "exec", "-i", "client", "--", *produce], log)
        )
        self.sent_at: list[float] = []
        self.delays: dict[int, float] = {}
        self.lines_seen = 0
        self.loop = Loop(self._step, interval=0.1)
        stack.callback(self.loop.stop)

    def _step(self) -> None:
        number, now = len(self.sent_at), time.monotonic()
        self.sent_at.append(now)
        self.writer.send([f"{number % KEYS}:{number}"])
        for line in self.reader.lines[self.lines_seen :]:
            self.lines_seen += 1
            if line.isdigit():
                assert int(line) not in self.delays, f"record {line} was read twice"
                self.delays[int(line)] = now - self.sent_at[int(line)]

    def wait_for_progress(self) -> None:
        """Waits until a new record of every key, and all earlier ones, were written and read."""
        expected = range(len(self.sent_at) + KEYS)

        def missing() -> int:
            self.writer.check_running()
            self.reader.check_running()
            self.loop.check()
            return sum(number not in self.delays for number in expected)

        wait_until("unread records", missing, 0)


@contextmanager
def under_load(site: Installation, has_outage: bool = False) -> Iterator[Load]:
    """Fails if a record is rejected, lost, duplicated, reordered or unexpectedly held up."""
    site.ottla("topic", "create", TOPIC, "--partitions=6", "--replication-factor=3")
    secret = "-o=jsonpath={.spec.volumes[?(@.name=='certificates')].secret.secretName}"
    if certificates := site.kubectl("get", "pod/ottla-2", secret):
        site.ottla("user", "create", "shop", "--new-password-file=-", input=PASSWORD)
        site.ottla("acl", "add", "shop", "read,write", "--topic", TOPIC)
    site.kubectl("create", "-f-", input=json.dumps(client_pod(site.image, certificates)))
    site.kubectl("wait", "pod/client", "--for=condition=Ready", "--timeout=3m")
    with ExitStack() as stack:
        load = Load(site, stack)
        load.wait_for_progress()
        yield load
        load.wait_for_progress()
        load.loop.stop()
        assert load.writer.finish() == 0
    stored = map(int, site.ottla("consume", TOPIC, "--from=start", "--until=end").split())
    found, sent = (sorted(it, key=lambda n: n % KEYS) for it in (stored, range(len(load.sent_at))))
    assert found == sent
    print(f"{len(sent)} records; the slowest was read after {max(load.delays.values()):.1f} s")
    assert has_outage or max(load.delays.values()) < OUTAGE
