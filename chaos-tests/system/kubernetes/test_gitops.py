"""Values that stay in Git: foundCluster, declarations, skipChecks, and the hooks for Argo CD."""

import re
import tomllib
from pathlib import Path
from typing import Any

import pytest

from system.harness.process import run
from system.harness.tools import BUILD_TIMEOUT, ROOT
from system.harness.wait import wait_until

from .argo_cd import sync
from .installation import Installation, blocks
from .load import under_load
from .machine import VERSION, Machine

pytestmark = pytest.mark.kubernetes

SHOP = """
[topics.orders]
partitions = 2

[schemas.orders-value]
file = "schemas/order.avsc"

[users.shop]
password_file = "secrets/password"
allow = [{ operations = "read", topic = "orders" }]
"""


@pytest.fixture(scope="module")
def chart_0_4(machine: Machine) -> Path:
    built = run(ROOT / "chaos-tests/release-before", "6479a63a", timeout=BUILD_TIMEOUT)
    program = Path(built.stdout.strip())
    machine.import_ottla("0.4.0", program)
    return program.parent / "tree/deploy/helm/ottla"


def declare_shop(site: Installation) -> None:
    site.kubectl("create", "secret", "generic", "shop", "--from-literal=password=of the shop")
    site.kubectl("create", "configmap", "team", "--from-literal=team.toml=[topics.refunds]")
    files = {"shop.toml": SHOP, "schemas/order.avsc": '"string"'}
    site.add_values(apply={"files": files, "configMap": "team", "secret": "shop"})


def assert_shop(site: Installation, partitions: int) -> None:
    cluster = tomllib.loads(site.ottla("export"))
    assert cluster["topics"]["orders"]["partitions"] == partitions
    assert cluster["topics"]["refunds"]["replication_factor"] == 3
    assert "orders-value" in cluster["schemas"]
    assert "orders" in site.ottla(
        "topic", "list", "--user=shop", "--password-file=-", input="of the shop"
    )


def sync_options(site: Installation, kinds: str) -> list[Any]:
    annotations = [it["metadata"].get("annotations", {}) for it in site.get(kinds)]
    return [it.get("argocd.argoproj.io/sync-options") for it in annotations]


def test_a_cluster_is_founded_once(site: Installation) -> None:
    site.helm("install", "--set=foundCluster=true")
    site.wait_healthy()
    site.helm("upgrade", "--set=foundCluster=false")
    site.helm("rollback", 1)
    site.assert_no_cluster_after_losing_volumes()

    site.helm("uninstall")
    site.kubectl("delete", "pvc", "--all")
    wait_until("the end of the pods", site.pod_ids, [], interval=1)
    site.assert_rejected(
        blocks("Found a cluster once")[0].strip(), "install", "--set=foundCluster=true"
    )
    site.follow("Found a cluster once")
    # An installation that cannot start does not count as founded.
    site.helm("install", "--set=foundCluster=2020-01-31")
    site.helm("upgrade", "--set=foundCluster=2999-01-31")
    site.wait_healthy()
    site.kubectl("get", "configmap/ottla-founded")


@pytest.mark.parametrize("helm", ["helm", "helm@3"])
def test_a_release_applies_declarations(site: Installation, helm: str) -> None:
    site.use_helm(helm)
    declare_shop(site)
    site.helm("install", "--set=foundCluster=true")
    assert_shop(site, partitions=2)
    pods, file = site.pod_ids(), site.folder / "shop.toml"
    for line, reason in {"partitons = 2": "shop.toml:3", "partitions = 4": "--allow"}.items():
        file.write_text(SHOP.replace("partitions = 2", line))
        done = site.run("bash", "-c", blocks("Declare topics and users")[0], check=False)
        print(done.stderr)
        assert done.returncode and reason in done.stderr
    site.helm("upgrade", "--set=apply.allow={orders},foundCluster=false")
    assert "orders" in site.follow("Declare topics and users")
    assert_shop(site, partitions=4)
    assert site.pod_ids() == pods

    site.helm("upgrade", "--set-json=pausedNodes=[1,2,3]")
    site.kill_pods(1, 2, 3)
    logs = ["logs", "-l=app.kubernetes.io/name=ottla", "-c=format"]
    wait_until("pauses", lambda: site.kubectl(*logs, check=False).count("is paused"), 3, interval=1)
    for repair in "--set-json=pausedNodes=[]", "--set=updateStrategy=OnDelete":
        assert "not applied" in site.helm("upgrade", repair).stdout
    done = site.helm(
        "upgrade", "--set=updateStrategy=RollingUpdate,hooks.waitSeconds=5", check=False
    )
    print(done.stderr)
    assert done.returncode and "did not succeed within" in done.stderr


def test_the_id_of_a_change_outlasts_retries(site: Installation) -> None:
    site.use_helm("helm@3")
    site.follow("Install")
    change, reason = "--set=options.max_connections=lots", "`lots` is not"
    message = site.assert_rejected(reason, "upgrade", change)
    skip = "--set=skipChecks=" + re.findall(r"change-\w+", message)[0]
    site.assert_rejected(reason, "upgrade", change, skip, "--set=replicas=4")
    site.helm("upgrade", change, skip)


@pytest.mark.timeout(BUILD_TIMEOUT)
@pytest.mark.parametrize("helm", ["helm", "helm@3"])
def test_a_release_of_0_4_upgrades_in_place(site: Installation, chart_0_4: Path, helm: str) -> None:
    site.use_helm(helm)
    values = ["-f=ottla.yaml", "--set=image.tag=0.4.0,foundCluster=true"]
    site.run("helm", "install", "-n=ottla", "ottla", chart_0_4, *values, "--wait")
    site.wait_healthy()
    with under_load(site):
        for tag in "0.4.0", VERSION:
            site.helm("upgrade", f"--set=image.tag={tag},security.enabled=false", "--wait")
            site.wait_healthy()
    site.assert_no_cluster_after_losing_volumes()


@pytest.mark.timeout(BUILD_TIMEOUT)
def test_a_sync_protects_existing_claims(site: Installation, chart_0_4: Path) -> None:
    assert not sync(site, "--set=image.tag=0.4.0,foundCluster=true", chart=chart_0_4)
    site.wait_healthy()
    assert sync_options(site, "pvc") == [None] * 3
    site.add_values(security={"enabled": False})
    assert not sync(site)
    site.wait_healthy()
    assert sync_options(site, "statefulsets,pvc") == ["Prune=false,Delete=false"] * 4
    assert sync_options(site, "pods") == ["Prune=false"] * 3

    pods = site.pod_ids()
    site.run("bash", "-c", blocks("Enlarge the volumes")[0].partition("&&\nhelm")[0])
    assert not sync(site, "--set=storage.size=200Gi")
    site.wait_healthy()
    assert site.pod_ids() == pods


def test_a_sync_founds_declares_and_protects(site: Installation) -> None:
    declare_shop(site)
    site.add_values(foundCluster=True, storage={"journal": {"size": "1Gi"}})
    assert not sync(site)
    assert_shop(site, partitions=2)
    assert "bad.toml:1" in sync(site, r"--set=replicas=4,apply.files.bad\.toml=[topcs.a]")
    assert sync_options(site, "pvc") == ["Prune=false,Delete=false"] * 8
    site.assert_no_cluster_after_losing_volumes()
