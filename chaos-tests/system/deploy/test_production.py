"""Runs the commands of docs/operate/production.md as printed, and verifies the resulting cluster.

The three nodes and the admin host run real systemd, SSH, APT and Prometheus (see machines.py).
They share a kernel, so a machine's loss does not discard unsynced writes.
"""

import os
import re
from contextlib import closing
from pathlib import Path

import pytest

from system.harness.process import run
from system.harness.tools import ROOT, binary
from system.harness.wait import wait_until

from .machines import Machine
from .prometheus import Prometheus
from .sandbox import Sandbox

pytestmark = pytest.mark.deploy


def steps(page):
    """The commands under each heading."""
    sections = (ROOT / f"docs/operate/{page}.md").read_text().split("\n## ")
    return {
        section.partition("\n")[0]: "".join(re.findall(r"```sh\n(.*?)```", section, re.DOTALL))
        for section in sections
    }


SETUP = steps("production")
STEPS = steps("security") | steps("backups") | SETUP

KCAT = "kcat -F shop.properties"


class Site:
    """The page's prerequisites, and the records that the cluster has acknowledged."""

    def __init__(self, sandbox, package):
        self.admin = Machine(sandbox, "admin.example.net")
        self.nodes = [Machine(sandbox, f"ottla-{id}.example.net") for id in (1, 2, 3)]
        self.admin.run(f"cat > {package.name}", input=package.read_bytes(), text=False)
        self.run("ssh-keygen -t ed25519 -N '' -f .ssh/id_ed25519")
        self.run("echo StrictHostKeyChecking accept-new > .ssh/config")
        for node in self.nodes:
            self.prepare(node)
        self.prometheus = Prometheus("127.0.0.1:9090")
        self.records = ["hello"]

    def prepare(self, node):
        node.run("cat > .ssh/authorized_keys", input=self.run("cat .ssh/id_ed25519.pub"))
        # Like a newly mounted ext4 disk.
        node.run("install -d -m 700 /var/lib/ottla/lost+found")

    def run(self, script, **options):
        return self.admin.run(script, **options).stdout

    def error(self, script):
        done = self.admin.run(script, check=False)
        assert done.returncode, done.stdout
        return done.stderr

    def repeat(self, *steps, node=None):
        """Runs steps in a new session, for all nodes or for one."""
        variables = re.findall(r"^\w+=.*\n", STEPS["Install"], re.MULTILINE)
        script = "".join(variables + [STEPS[step] for step in steps])
        self.run(script.replace('in "${nodes[@]}";', f"in {node.name};") if node else script)

    def produce(self, tag):
        for partition in range(6):
            record = f"{tag}-{partition}"
            self.run(f"echo {record} | {KCAT} -P -t orders -p {partition}")
            self.records.append(record)

    def check_records(self):
        assert sorted(self.run(f"{KCAT} -C -t orders -e").split()) == sorted(self.records)

    def wait_healthy(self):
        self.run("ottla cluster health --watch --exit-when-healthy --timeout 2m")
        with self.admin.host.entered():
            self.prometheus.wait_for_targets(3)

    def alerts(self):
        """Includes pending alerts. deploy/alerts/ottla.test.yml tests when they fire."""
        with self.admin.host.entered():
            labels = [it["labels"] for it in self.prometheus.request("alerts")["alerts"]]
        return {(it["alertname"], it.get("instance")) for it in labels}

    def backups(self):
        return self.run("ls -d /var/backups/ottla/*Z").split()


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    directory = tmp_path_factory.mktemp("production")
    variables = {"CARGO_TARGET_DIR": str(directory), "DPKG_DEB_COMPRESSOR_TYPE": "none"}
    built = run(ROOT / "deploy/package", "--binary", binary(), env=os.environ | variables)
    with closing(Sandbox({})) as sandbox:
        sandbox.create_networks()
        site = Site(sandbox, Path(built.stdout.splitlines()[-1]))
        try:
            site.run("".join(SETUP.values()), timeout=600)
            site.run("apt-get install -y --no-install-recommends kcat")
            output = site.run(STEPS["Add an application"] + "systemctl start ottla-backup")
            output += site.run(STEPS["Scheduled backups"])
            # From the application, and from the restored topic.
            assert output.splitlines().count("hello") == 2, output
            site.wait_healthy()
            site.run("apt-get install -y --no-install-recommends curl openssl")
            yield site
        finally:
            for machine in [site.admin, *site.nodes]:
                journal = machine.run("journalctl", check=False).stdout
                (directory / f"{machine.name}.log").write_text(journal)


def test_nodes_are_unprivileged_and_open_only_the_listed_ports(site):
    for node in site.nodes:
        sockets = node.host.run("ss", "-Hltn").stdout.splitlines()
        ports = {int(line.split()[3].rpartition(":")[2]) for line in sockets}
        assert ports == {22, 7401, 7501, 9092}
        process = "/proc/$(systemctl show -P MainPID ottla)"
        assert node.run(f"stat -c %U {process}").stdout == "ottla\n"
        assert "Seccomp:\t2" in node.run(f"cat {process}/status").stdout
        assert node.run("stat -c %U:%a /etc/ottla/certs/*.key").stdout == "ottla:600\n"


def test_clients_need_tls_a_login_and_an_acl(site):
    site.run("ottla topic create payroll")
    assert "authorization failed" in site.error(f"echo x | {KCAT} -P -t payroll")
    for edit, error in [
        ("s/password=/&wrong/", "SASL authentication error"),
        ("s/SASL_SSL/SASL_PLAINTEXT/", "transport failure"),
    ]:
        assert error in site.error(f"sed '{edit}' shop.properties > edited; kcat -F edited -L")
    for node in site.nodes:
        anonymous = f"HOME=/tmp ottla topic create x --bootstrap {node.name}:7401 --timeout 3s"
        assert "TLS" in site.error(anonymous)
        assert "ACCESS_DENIED" in site.error(f"{anonymous} --tls-ca production/certs/ca.pem")
        assert "401" in site.error(
            f"curl -f --cacert production/certs/ca.pem https://{node.name}:7501/metrics"
        )
        site.run(f"curl -f --cacert production/certs/ca.pem https://{node.name}:7501/console/")
        site.error(f"curl -f http://{node.name}:7501/livez")


def test_certificates_are_renewed_without_a_restart(site):
    def served():
        connect = "openssl s_client -connect {}:7501 | openssl x509"
        return [site.run(connect.format(node.name)) for node in site.nodes]

    old = served()
    site.repeat("Issue certificates")
    new = [
        site.run(f"openssl x509 < production/nodes/{it.name}/certs/node.pem") for it in site.nodes
    ]
    assert not set(old) & set(new)
    wait_until("the new certificates", served, new, interval=1)


def test_an_upgrade_fails_while_an_open_node_still_runs(site):
    node = site.nodes[2]
    pid = node.run("systemctl show -P MainPID ottla").stdout
    node.run("sed -i.secured /^access_control/d /etc/ottla/ottla.toml")
    done = node.run("dpkg -i --force-confold ottla.deb", check=False)
    assert done.returncode and "allow_unauthenticated = true" in done.stderr
    node.run("mv /etc/ottla/ottla.toml{.secured,}; dpkg --configure ottla")
    assert node.run("systemctl show -P MainPID ottla").stdout == pid


def test_the_timer_catches_up_on_a_missed_backup(site):
    before = site.backups()
    site.run("touch -d '2 days ago' /var/lib/systemd/timers/stamp-ottla-backup.timer")
    site.admin.power_off()
    site.admin.boot()
    wait_until("a scheduled backup", lambda: site.backups()[-1] not in before, interval=1)
    site.wait_healthy()


def test_only_a_successful_backup_deletes_old_ones(site):
    site.run(
        "cd /var/backups/ottla; for day in {1..9}; do cp -aL latest 2000010${day}T000000.000Z; done; cd -"
    )
    before = site.backups()
    site.run("cp /etc/ottla/backup.password .; echo wrong > /etc/ottla/backup.password")
    site.error("systemctl start ottla-backup")
    assert site.backups() == before
    site.run("cp backup.password /etc/ottla/; systemctl start ottla-backup")
    assert site.backups() == [*before[-6:], site.run("realpath /var/backups/ottla/latest").strip()]


def test_nodes_start_after_a_power_failure(site):
    site.produce("before-failure")
    for node in site.nodes:
        node.power_off()
    for node in site.nodes:
        node.boot()
    site.wait_healthy()
    site.check_records()


def test_a_lost_machine_raises_an_alert_and_is_replaced(site):
    lost = site.nodes[0]
    alert = ("OttlaNodeDown", f"{lost.name}:7501")
    wait_until("no alert", lambda: alert not in site.alerts())
    site.produce("before-loss")
    lost.power_off()
    site.produce("after-loss")
    site.check_records()
    site.run("systemctl start ottla-backup")
    wait_until("the alert", lambda: alert in site.alerts())

    lost.reinstall()
    site.prepare(lost)
    site.repeat("Install", "Issue certificates", node=lost)
    site.run("ottla cluster replace-disk 1")
    lost.run("runuser -u ottla -- ottla node format --config /etc/ottla/ottla.toml --join")
    lost.run("systemctl enable --now ottla")
    site.wait_healthy()
    # Passes only when the new machine votes and has all replicas.
    site.run("ottla cluster restart-check 2 --wait")
    site.check_records()


def test_a_backup_restores_the_cluster_on_empty_machines(site):
    consume = f"{KCAT} -X auto.offset.reset=earliest -e -G shop orders"
    site.run(consume)
    site.produce("unread")
    acls = site.run("ottla acl list")
    site.run("systemctl start ottla-backup")
    for node in site.nodes:
        node.reinstall()
        site.prepare(node)
    site.repeat("Install", "Issue certificates", "Start", "Restore a lost cluster")

    assert site.run("ottla acl list") == acls
    site.check_records()
    assert sorted(site.run(consume).split()) == site.records[-6:]
    # The backup logs in with its restored password.
    site.wait_healthy()
    site.run("systemctl start ottla-backup")
