"""Upgrades and rollbacks that must be rejected, and those that must remain possible."""

import dataclasses
import re
import signal
from pathlib import Path

import pytest

from system.deploy.clients import Client, check_rejected, check_round_trip, create_topic
from system.harness.process import run
from system.harness.tools import BUILD_TIMEOUT, ROOT, binary, released
from system.harness.wait import wait_until

from .argo_cd import sync, wait_for_hook
from .installation import SERVICE
from .load import TOPIC, under_load
from .machine import VERSION

pytestmark = pytest.mark.kubernetes

INVALID = {
    "options.max_conections=9": "did you mean `max_connections`?",
    "options.frobnicate=1": "unknown option `frobnicate`",
    "options.listeners_a_listn=0.0.0.0:1": "did you mean OTTLA_LISTENERS_A_LISTEN?",
    "options.remote_storage_url=ftp://a": "expected s3://BUCKET",
    "clusterId=other": "clusterId must stay",
    "voters=5,replicas=5": "voters must stay 3",
    "storage.size=200Gi": "enlarge-the-volumes",
    "security.certificates=,security.enabled=false": "by way of `allow`",
    "image.tag=missing,hooks.timeoutSeconds=5": "ottla-check",
    "options.max_connections=lots": "`lots` is not",
}


def force(site, reason, values):
    """Overrides a rejection as its message says."""
    message = site.assert_rejected(reason, "upgrade", f"--set={values}")
    site.helm("upgrade", f"--set={values}", "--set", *re.findall(r"skipChecks=\d+", message))


def wait_until_stuck(site):
    """Waits until the last pod fails with the new revision."""
    path = "-o=jsonpath={.status.initContainerStatuses[0].lastState.terminated.exitCode}"
    wait_until(
        "a failure", lambda: site.kubectl("get", "pod/ottla-3", path, check=False), "1", interval=1
    )


def kill(site, machine, node):
    machine.send_signal(site.container(node)["containerID"], signal.SIGKILL)
    site.wait_for_restart(node)


def test_unsafe_changes_of_a_secured_cluster(site):
    site.follow("Your own certificates")
    site.assert_rejected("`lots` is not", "install", "--set=options.max_connections=lots")
    site.helm("uninstall")
    site.follow("Install")
    with under_load(site) as load:
        for values, reason in INVALID.items():
            site.assert_rejected(reason, "upgrade", f"--set={values}")
        site.assert_rejected("`lots` is not", "rollback", site.revision())
        assert ':missing"' in site.kubectl("events", "--types=Warning")

        site.ottla("topic", "create", "single", "--replication-factor=1", "--partitions=1")
        site.assert_rejected("no leader: single-0", "upgrade", "--set=rest=true")
        site.ottla("topic", "delete", "single")
        site.helm("upgrade")
        before, revision = site.pod_ids(), site.revision()
        site.follow("Change and upgrade")
        assert set(before).isdisjoint(site.pod_ids())

        site.wait_healthy()
        site.follow("Offline commands")
        site.assert_rejected("down or behind: 1", "upgrade", "--set=rest=true")
        site.assert_rejected("would have no majority", "rollback", revision)
        assert site.helm("test", check=False).returncode
        load.wait_for_progress()
        site.helm("upgrade", "--set-json=pausedNodes=[]")
        site.follow("Repair a pod")
        site.wait_healthy()
        limits = [it["spec"]["containers"][0]["resources"]["limits"] for it in site.get("pods")]
        assert limits == [{"memory": "4Gi"}] * 3


def test_a_stuck_rollout_affects_one_pod(site, machine):
    site.follow("Install")
    with under_load(site) as load:
        healthy = site.pod_ids()[:2]
        force(site, "`lots` is not", "options.max_connections=lots")
        wait_until_stuck(site)
        kill(site, machine, 1)
        load.wait_for_progress()
        site.assert_rejected("`lots` is not", "upgrade")
        site.helm("rollback", 2, "--wait")
        assert site.pod_ids()[:2] == healthy

        site.wait_healthy()
        force(site, "clusterId must stay", "clusterId=other")
        wait_until_stuck(site)
        site.helm("upgrade", "--set=clusterId=ottla,options.max_connections=900", "--wait")
        site.wait_healthy()

        site.helm("upgrade", "--set=options.max_connections=901")
        second = site.helm("upgrade", "--set=resources.requests.cpu=100", check=False)
        assert "a pod is being replaced" in second.stderr
        site.wait_healthy()


def test_only_drained_nodes_are_removed(site):
    site.follow("Install")
    with under_load(site):
        before = site.pod_ids()
        site.follow("Scale")
        site.helm("upgrade", "--set=replicas=5", "--wait")
        site.ottla("cluster", "add", 5)
        site.assert_rejected(
            "node 5 would be removed, but is a voter", "upgrade", "--set=replicas=4"
        )
        site.assert_rejected("ottla cluster drain 4", "upgrade", "--set=replicas=3")
        site.assert_rejected("ottla cluster drain 4", "rollback", 2)
        site.ottla("cluster", "remove", 5)
        site.follow("Scale", 1)
        site.wait_healthy()
        wait_until("the end of both pods", site.pod_ids, before, interval=1)
    site.helm("uninstall")
    wait_until("the end of the pods", site.pod_ids, [], interval=1)
    site.assert_rejected("data-ottla-5 may have replicas", "install")


def test_the_default_is_secured(site, machine):
    site.follow("Install")
    site.follow("Security and monitoring")
    ca = site.folder / "ca.pem"
    admin = Client(binary(), machine.host, f"{SERVICE}:7401", f"{SERVICE}:9092")
    admin.ca, admin.login = ca, ("admin", (site.folder / "admin.password").read_text())
    create_topic(admin, 3)
    check_round_trip(admin, 3, "inside")
    check_rejected(dataclasses.replace(admin, login=None))

    secrets = ["get", "secrets", "ottla-ca", "ottla-tls", "ottla-admin", "-o=jsonpath={..data}"]
    before = site.kubectl(*secrets)
    site.helm("uninstall")
    wait_until("the end of the pods", site.pod_ids, [], interval=1)
    site.helm("install", "--wait")
    assert site.kubectl(*secrets) == before
    check_round_trip(admin, 3, "again")


@pytest.mark.timeout(BUILD_TIMEOUT)
def test_an_open_0_5_is_upgraded_and_secured_in_steps(site, machine):
    old = released("8c945b70")
    machine.import_ottla("0.5.0", old)
    chart, image = old.parent / "tree/deploy/helm/ottla", f"--set=image.tag={VERSION}"
    values = ["-f=ottla.yaml", "--set=image.tag=0.5.0,foundCluster=true"]
    site.run("helm", "install", "-n=ottla", "ottla", chart, *values, "--wait")
    site.wait_healthy()
    with under_load(site):
        pods = site.pod_ids()
        site.assert_rejected("security.enabled=false", "upgrade", image)
        assert "security.enabled=false" in sync(site) and site.pod_ids() == pods
        site.helm("upgrade", image, "--set=security.enabled=false", "--wait")
        site.wait_healthy()
        site.follow("Secure an open cluster")
    site.kubectl("delete", "pod/client")
    site.ottla("topic", "delete", TOPIC)
    with under_load(site):
        site.follow("Secure an open cluster", 1)
        site.wait_healthy()
        site.follow("Secure an open cluster", 2)
    site.wait_healthy()
    site.helm("test")


@pytest.mark.timeout(BUILD_TIMEOUT)
def test_an_installation_of_0_3_upgrades_in_place(site, machine):
    old = Path(
        run(ROOT / "chaos-tests/release-before", "ebea149", timeout=BUILD_TIMEOUT).stdout.strip()
    )
    machine.import_ottla("0.3.0", old)
    site.follow("Your own certificates")
    site.add_values(clusterId="shop", options={"hot_tail_bytes": 33554432})
    site.add_values(external={"type": "NodePort", "host": "127.0.0.1"})
    install = ["helm", "upgrade", "--install", "-n=ottla", "ottla", "-f=ottla.yaml", "--wait"]
    for founds in "true", "false":
        site.run(
            *install,
            old.parent / "tree/deploy/helm/ottla",
            f"--set=image.tag=0.3.0,foundCluster={founds}",
        )
    site.wait_healthy()
    image = f"--set=image.tag={VERSION}"
    with under_load(site):
        site.assert_rejected("clusterId must stay", "upgrade", image, "--set=clusterId=ottla")
        site.helm("upgrade", image, "--set=updateStrategy=OnDelete")
        # An old pod still finds its ConfigMaps.
        kill(site, machine, 1)
        site.helm("upgrade", "--set=updateStrategy=RollingUpdate", "--wait")
        site.helm("rollback", 2, "--wait")
        assert "0.3.0" in site.ottla("--version", node=1)
        site.helm("upgrade", image, "--wait")
        site.wait_healthy()
        site.ottla("cluster", "features", "--upgrade")
        site.helm("upgrade")
        site.helm("test")
        names = [it["metadata"]["name"] for it in site.get("configmaps")]
        assert names == ["ottla-founded", "ottla-startup"]


def test_plain_manifests(site, machine):
    base = site.folder / "deploy/kubernetes/open"
    kustomization, manifest = base / "kustomization.yaml", base / "ottla.yaml"
    name = f"newName: {site.image.rpartition(':')[0]}, newTag"
    kustomization.write_text(kustomization.read_text().replace("newTag", name))
    # The anti-affinity ignores a machine without its label.
    manifest.write_text(manifest.read_text().replace("kubernetes.io/hostname", "absent"))
    site.follow("Your own certificates")
    site.follow("Without Helm")
    site.kubectl("apply", "-k", base.with_name("argocd"))
    assert not wait_for_hook(site, "ottla-keep-claims")
    with under_load(site) as load:
        assert "is safe" in site.follow("Without Helm", 1)
        options = (base / "ottla.env").read_text()
        (base / "ottla.env").write_text(options + "OTTLA_MAX_CONNECTIONS=lots\n")
        site.kubectl("apply", "-k", base.with_name("secure"))
        wait_until_stuck(site)
        kill(site, machine, 1)
        load.wait_for_progress()
        (base / "ottla.env").write_text(options)
        site.kubectl("apply", "-k", base.with_name("secure"))
        site.wait_healthy()
