"""Volumes, offline commands, and pods that must end."""

import signal
import time

import pytest

from system.harness.wait import wait_until

from .installation import blocks
from .load import under_load

pytestmark = pytest.mark.kubernetes


def test_volumes_are_enlarged_and_replaced(site):
    site.follow("Install")
    with under_load(site):
        before = site.pod_ids()
        site.follow("Enlarge the volumes")
        site.helm("upgrade", "--set=storage.size=204800Mi", "--wait")
        assert site.pod_ids() == before
        site.follow("Replace a volume")
        sizes = [it["spec"]["resources"]["requests"]["storage"] for it in site.get("pvc")]
        assert sizes == ["200Gi"] * 3


def test_journal_volumes_are_added_and_outlast_a_data_volume(site):
    site.follow("Install")
    with under_load(site):
        site.follow("Add journal volumes")
        site.wait_healthy()
        for pod in site.get("pods"):
            claim = {"claimName": f"journal-{pod['metadata']['name']}"}
            assert {"name": "journal", "persistentVolumeClaim": claim} in pod["spec"]["volumes"]
        site.follow("Replace a volume")
        site.wait_healthy()


def test_one_volume_recovers_a_secured_cluster(site, machine):
    site.follow("Your own certificates")
    # Their hook must not wait for the lost quorum.
    site.add_values(apply={"files": {"shop.toml": "[users.shop]\nabsent = true"}})
    site.follow("Install")
    with under_load(site, has_outage=True):
        site.wait_healthy()
        # Otherwise one pod may return and format its volume while the other still makes a quorum.
        for node in (2, 3):
            machine.send_signal(site.container(node)["containerID"], signal.SIGSTOP)
        site.kubectl("delete", "pvc", "data-ottla-2", "data-ottla-3", "--wait=false")
        site.kill_pods(2, 3)

        def has_remedy():
            return "docs/recovery.md" in site.kubectl(
                "logs", "ottla-2", "-c=format", "--previous", check=False
            )

        site.follow("Offline commands")
        site.follow("Files")
        assert (site.folder / "node-1.inventory").stat().st_size
        wait_until("the error of a blank volume", has_remedy, interval=1)
        assert "would become the only voter" in site.follow("Offline commands", 1)
        site.run(*blocks("Offline commands")[1].replace("--dry-run", "").split())
        site.follow("Offline commands", 2)
        site.wait_healthy()


def test_nothing_waits_without_a_reason(site, machine):
    site.follow("Install")
    with under_load(site, has_outage=True) as load:
        frozen_at = time.monotonic()
        machine.send_signal(site.container(1)["containerID"], signal.SIGSTOP)
        load.wait_for_progress()
        # This pod has a reason: the quorum needs it until the frozen node is back.
        needed = site.container(2)["containerID"]
        site.kubectl("delete", "pod", "ottla-2", "--wait=false")

        def has_restarted():
            other, restarts = site.container(2), site.container(1)["restartCount"]
            assert restarts or other["containerID"] == needed and other["ready"]
            return restarts

        wait_until("a restart", has_restarted, interval=1)
        restart = time.monotonic() - frozen_at
        wait_until("a new pod", lambda: site.container(2).get("containerID") != needed, interval=1)
        site.wait_healthy()

        # With one node down, the restart checks of the others cannot pass.
        site.follow("Offline commands")
        site.helm("uninstall")
        uninstalled_at = time.monotonic()
        wait_until("the end of the pods", site.pod_ids, [], interval=1)
        end = time.monotonic() - uninstalled_at
        print(f"restarted after {restart:.0f} s; uninstalled after {end:.0f} s")
        assert restart < 90 and end < 30
        site.helm("install", "--wait")
