"""Runs the commands of the pages in docs/operate as printed, and checks their effect."""

import os
import re
from urllib.request import urlopen

import pytest

from system.harness.dev import DevCluster
from system.harness.process import run
from system.harness.tools import ROOT, binary
from system.harness.wait import TIMEOUT, wait_until

pytestmark = pytest.mark.manual

ORDERS = ["first", "second"]


def blocks(page, heading=None, language="sh"):
    """Returns the code blocks under a heading, or those of the page's introduction."""
    text = (ROOT / f"docs/operate/{page}.md").read_text()
    if heading:
        text = text.partition(f"\n## {heading}\n")[2]
    found = re.findall(rf"```{language}\n(.*?)```", text.partition("\n## ")[0], re.DOTALL)
    assert found, f"{page}.md has no {language} block in {heading or 'its introduction'}"
    return found


def records(cluster, topic):
    return cluster.cli("consume", topic, "--from", "start", "--until", "end").split()


@pytest.fixture
def shell(tmp_path):
    """Runs each line of a block. It must succeed, unless `statuses` has another exit status."""
    (tmp_path / "bin").mkdir()
    (tmp_path / "bin/ottla").symlink_to(binary())
    env = {"PATH": f"{tmp_path}/bin:{os.environ['PATH']}", "HOME": str(tmp_path)}

    def execute(cluster, block, statuses=None):
        lines, output = block.splitlines(), ""
        for line, status in zip(lines, statuses or [0] * len(lines), strict=True):
            done = run("bash", "-c", line, check=False, cwd=tmp_path, env=cluster.cli.env | env)
            assert done.returncode == status, f"{line}\n{done.stdout}{done.stderr}"
            output += done.stdout
        return output

    return execute


@pytest.fixture
def shop(cluster):
    """A cluster with the topic `orders`, which the pages assume."""
    cluster.cli("topic", "create", "orders", "--partitions", "1")
    cluster.cli("produce", "orders", stdin="\n".join(ORDERS))
    return cluster


@pytest.fixture
def other(stack, tmp_path):
    return stack.enter_context(DevCluster(tmp_path / "other"))


def test_apply(cluster, shell, tmp_path):
    (tmp_path / "shop.toml").write_text(blocks("apply", language="toml")[0])
    shell(cluster, blocks("apply")[0], statuses=[3, 0])
    assert "[queues.invoices]" in cluster.cli("export")
    # The second dry run finds no differences.
    shell(cluster, blocks("apply")[0])


def test_autopilot(cluster, shell):
    assert "advise" in shell(cluster, blocks("autopilot")[0])
    assert re.search(r"\b30 ?m", cluster.cli("cluster", "autopilot"))


def test_backups(shop, other, shell):
    assert shell(shop, blocks("backups")[0]).split()[-2:] == ORDERS
    [restore] = blocks("backups", "Restore a backup")
    assert "other:7401" in restore
    shell(shop, restore.replace("other:7401", other.bootstrap))
    assert records(other, "orders") == ORDERS


def test_console(cluster):
    # The fixture has run this command, on free ports.
    assert blocks("console") == ["ottla dev\n"]
    with urlopen(f"http://{cluster.nodes[1].http}/", timeout=TIMEOUT) as response:
        assert response.url.endswith("/console/")


def test_health(cluster, shell):
    for page in ("operations", "health"):
        assert re.search(r"\bhealthy", shell(cluster, blocks(page)[0]))
    shell(cluster, blocks("health", "Clients")[0])


def test_mirroring(shop, other, shell):
    [block] = blocks("mirroring")
    assert set(re.findall(r"\S+:\d+", block)) == {"east:9092"}
    shell(other, block.replace("east:9092", shop.kafka))
    wait_until("the mirrored topic", lambda: "orders" in other.cli("topic", "list"))
    wait_until("the mirrored records", lambda: records(other, "orders"), ORDERS)


def test_restore_a_deleted_topic(shop, shell):
    shell(shop, blocks("operations", "Restore a deleted topic")[0])
    assert records(shop, "orders") == ORDERS


def test_security(stack, shell, tmp_path):
    cluster = stack.enter_context(DevCluster(tmp_path / "secured", "--secure"))
    shell(cluster, blocks("security")[0], statuses=[0, 0, 0, 0, 0, 1])
    assert records(cluster, "payments") == ["paid"]
    shell(cluster, blocks("security", "ACLs")[0])


def test_tiered_storage(cluster, shell):
    shell(cluster, blocks("tiered-storage")[0])
    objects = (cluster.directory / "bucket").rglob("*.records")
    assert any(b"hello" in path.read_bytes() for path in objects)


def test_upgrades(cluster, shell):
    """Also fails if a new feature level is missing from the page's table."""
    level = re.search(r"level\D*(\d+)", shell(cluster, blocks("upgrades")[0]))[1]
    page = (ROOT / "docs/operate/upgrades.md").read_text()
    assert re.search(rf"^\| {level} \| \d+\.\d+\.\d+ \|", page, re.MULTILINE)
    # The section's first block needs the Debian package and systemd.
    shell(cluster, blocks("upgrades", "Upgrade a cluster")[1])
