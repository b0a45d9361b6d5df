"""External access, monitoring, tiered storage and the values that extend a pod."""

import base64
import dataclasses
import json

import pytest
import yaml

from system.deploy.clients import (
    TOPIC,
    Client,
    check_rejected,
    check_round_trip,
    create_topic,
)
from system.deploy.manifests import documents
from system.harness.ports import is_listening
from system.harness.process import Process
from system.harness.tools import binary, conda
from system.harness.wait import wait_until

from .installation import CHART, SERVICE, blocks
from .load import under_load

pytestmark = pytest.mark.kubernetes


def install_secured(site, machine):
    """Returns the administrator, on the internal listener."""
    site.follow("Install")
    admin = Client(binary(), machine.host, f"{SERVICE}:7401", f"{SERVICE}:9092")
    admin.ca = site.folder / "certs/ca.pem"
    admin.login = ("admin", (site.folder / "password").read_text().strip())
    create_topic(admin, 3)
    return admin


def check_external(client, addresses):
    brokers = json.loads(client.kcat("-L", "-J").stdout)["brokers"]
    assert sorted(it["name"] for it in brokers) == addresses
    check_round_trip(client, 3, "outside")


def check_pod_monitor(site):
    """Scrapes each pod with the PodMonitor's settings. The cluster has no Prometheus Operator."""
    flags = ["-n=ottla", "-f=ottla.yaml", "--set=monitoring.podMonitor=true"]
    objects = documents(site.run("helm", "template", "ottla", CHART, *flags).stdout)
    [endpoint] = objects["PodMonitor", "ottla"]["spec"]["podMetricsEndpoints"]

    def file(reference):
        data = json.loads(site.kubectl("get", "secret", reference["name"], "-o=json"))["data"]
        path = site.folder / f"scrape-{reference['key']}"
        path.write_bytes(base64.b64decode(data[reference["key"]]))
        return path

    tls = endpoint["tlsConfig"]
    if basic := endpoint.get("basicAuth"):
        login = ["--user", ":".join(file(basic[it]).read_text() for it in ("username", "password"))]
    else:
        login = ["--cert", file(tls["cert"]["secret"]), "--key", file(tls["keySecret"])]
    for pod in site.get("pods"):
        ports = {it["name"]: it["containerPort"] for it in pod["spec"]["containers"][0]["ports"]}
        curl = ["curl", "-fsS", "--cacert", file(tls["ca"]["secret"])]
        curl += ["--connect-to", f"::{pod['status']['podIP']}:{ports[endpoint['port']]}"]
        curl += [f"{endpoint['scheme']}://{tls['serverName']}{endpoint['path']}"]
        assert "ottla_" in site.run(*curl, *login).stdout
        assert "401" in site.run(*curl, check=False).stderr


def test_load_balancers_with_their_own_certificates(site, machine):
    hosts = [f"198.51.100.{node}" for node in (1, 2, 3)]
    for block in 0, 1:
        site.follow("Your own certificates", block)
    site.run(
        "ottla", "certs", "node", "all", "--create-ca", "--dir=public", "--host", ",".join(hosts)
    )
    site.run("ottla", "certs", "ca", "--dir=clients")
    site.run("ottla", "certs", "client", "alice", "--dir=clients")
    site.kubectl(
        "create", "secret", "tls", "public", "--cert=public/all.pem", "--key=public/all.key"
    )
    site.kubectl("create", "secret", "generic", "clients", "--from-file=ca.crt=clients/ca.pem")
    security = {"certificates": "public", "clientCA": "clients", "authentication": ["certificate"]}
    site.add_values(external={"type": "LoadBalancer", "hosts": hosts, **security})
    site.add_values(
        monitoring={"clientCertificate": "ottla-prometheus"}, options={"http_tls": "require"}
    )
    admin = install_secured(site, machine)
    for node, host in enumerate(hosts, 1):
        # As a cloud provider would.
        status = json.dumps({"status": {"loadBalancer": {"ingress": [{"ip": host}]}}})
        site.kubectl(
            "patch", f"service/ottla-{node}-external", "--subresource=status", "-p", status
        )
    check_round_trip(admin, 3, "inside")
    check_pod_monitor(site)
    assert "valid" in site.ottla("node", "--check")
    admin.ottla("acl", "add", "alice", "all", "--topic", TOPIC)
    admin.ottla("acl", "add", "alice", "read", "--group-prefix", "outside-")
    alice = Client(binary(), machine.host, f"{hosts[0]}:7401", f"{hosts[1]}:9092")
    alice.ca, alice.certificate = site.folder / "public/ca.pem", site.folder / "clients/alice.pem"
    check_external(alice, [f"{host}:9092" for host in hosts])
    check_rejected(dataclasses.replace(alice, certificate=None, login=admin.login))


def test_node_ports_without_tls(site, machine):
    site.follow("Your own certificates")
    login = ["--from-literal=username=scraper", "--from-literal=password=for scraping"]
    site.kubectl("create", "secret", "generic", "scraper", *login)
    site.add_values(
        external={"type": "NodePort", "tls": "off", "authentication": ["scram", "plain"]}
    )
    site.add_values(monitoring={"basicAuth": "scraper", "user": "scraper"})
    admin, host = install_secured(site, machine), machine.host.address
    admin.ottla("user", "create", "scraper", "--new-password-file=-", input="for scraping")
    outside = Client(binary(), machine.host, f"{host}:30011", f"{host}:30052", login=admin.login)
    check_external(outside, [f"{host}:3005{node}" for node in (1, 2, 3)])
    for stranger in None, ("admin", "wrong"):
        check_rejected(dataclasses.replace(outside, login=stranger))
    check_pod_monitor(site)


def test_a_bucket_and_extended_pods(site, machine, stack, monkeypatch):
    key, secret, address = "ottla", "a static key", f"{machine.host.address}:9000"
    bucket = site.folder / "minio/example-logs"
    bucket.mkdir(parents=True)
    command = [
        "nsenter",
        f"--target={machine.host.pid}",
        "--net",
        conda("minio"),
        "server",
        bucket.parent,
        "--address",
        address,
    ]

    def start_minio(password: str) -> Process:
        env = {"MINIO_ROOT_USER": key, "MINIO_ROOT_PASSWORD": password, "MINIO_UPDATE": "off"}
        process: Process = stack.enter_context(Process(command, site.folder / "minio.log", env))
        with machine.host.entered():
            process.wait_ready(lambda: is_listening(9000, machine.host.address))
        return process

    minio = start_minio(secret)
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", key)
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", secret)
    site.follow("Tiered storage")
    site.kubectl("create", "secret", "generic", "registry", "--from-literal=login=user:password")
    values, text = yaml.safe_load(blocks("Tiered storage", "yaml")[0]), "$(POD_NAMESPACE)$$"
    values["options"] |= {
        "remote_storage_endpoint": f"http://{address}",
        "schema_registry_url": "http://127.0.0.1:8081",
        "schema_registry_credentials": "/etc/registry/login",
        "oauth_user_claim": text,
    }
    site.add_values(
        **values,
        rest=True,
        security={"enabled": False},
        serviceAccount={"create": True},
        extraEnv=[{"name": "OTTLA_NUM_PARTITIONS", "value": "7"}],
        extraVolumes=[{"name": "registry", "secret": {"secretName": "registry"}}],
        extraVolumeMounts=[{"name": "registry", "mountPath": "/etc/registry"}],
        # The ids that OpenShift would add.
        omitIds=True,
        podSecurityContext={"runAsUser": 1000650000, "fsGroup": 1000650000},
    )
    site.follow("Install")
    assert {it["spec"]["serviceAccountName"] for it in site.get("pods")} == {"ottla"}
    options = json.loads(site.ottla("cluster", "config", "--node=2", "--format=json"))["options"]
    assert [options[it]["value"] for it in ("num_partitions", "oauth_user_claim")] == ["7", text]
    site.ottla("cluster", "config", "--set=remote.storage.enable=true")
    with under_load(site):
        site.run("curl", "-fsS", "-XPUT", "--json", "{}", f"{SERVICE}:7601/v1/queues/jobs")
        site.assert_rejected(
            "remote_encryption_keys", "upgrade", "--set=bucket.keysSecret=registry"
        )
        containers = [site.container(node)["containerID"] for node in (1, 2, 3)]
        minio.terminate()
        minio.wait()
        start_minio("a rotated key")
        patch = {"stringData": {"AWS_SECRET_ACCESS_KEY": "a rotated key"}}
        site.kubectl("patch", "secret/ottla-bucket", "-p", json.dumps(patch))
    flush = ["kubectl", "-n=ottla", "exec", "ottla-2", "--", "ottla", "bucket", "flush"]
    wait_until("an upload", lambda: site.run(*flush, check=False).returncode, 0, interval=1)
    assert [site.container(node)["containerID"] for node in (1, 2, 3)] == containers
    site.ottla("bucket", "verify", "--deep")
    assert list(bucket.rglob("*.manifest"))
