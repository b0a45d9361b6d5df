"""Debian machines that boot real systemd, on the bridge of a sandbox. Needs root and cgroup v2.

Each has an overlay of the image, a cgroup, and namespaces of its own. Because these include a user
namespace, its root is an unprivileged user of the host, which cannot change the host's files,
devices, kernel settings or other cgroups. The bridge has no route to other networks.
"""

import os
import subprocess
import tempfile
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from system.harness.process import LineProcess, Process, run
from system.harness.wait import wait_until

from .debian_image import FIRST_ID, ID_COUNT, image
from .sandbox import Sandbox

ENVIRONMENT = ["env", "-i", "HOME=/root", "PATH=/usr/sbin:/usr/bin:/sbin:/bin"]

# Runs as the host's root, in the machine's network and a new mount namespace.
MOUNT = """
echo $$ > "$CGROUP/cgroup.procs"
mount -t overlay -o "lowerdir=$IMAGE,upperdir=changes,workdir=work" overlay root
mount -t sysfs -o ro,nosuid,nodev,noexec sysfs root/sys
touch root/etc/hosts
mount --bind -o ro /etc/hosts root/etc/hosts
# For sshd: the machine's root has no privileges in the network namespace.
echo 0 > /proc/sys/net/ipv4/ip_unprivileged_port_start
exec "$@"
"""

# Runs as the machine's root and first process.
BOOT = """
echo "$1" > root/etc/hostname
mount --rbind root root
cd root
mount -t proc proc proc
mount -t cgroup2 cgroup2 sys/fs/cgroup
mount -t tmpfs -o mode=755 tmpfs dev
for device in null zero full random urandom tty; do
    touch dev/$device
    mount --bind /dev/$device dev/$device
done
mkdir dev/pts
mount -t devpts -o ptmxmode=666,gid=5 devpts dev/pts
ln -s pts/ptmx dev/ptmx
pivot_root . mnt
umount --lazy /mnt
mount --make-rshared /
container=other exec /lib/systemd/systemd
"""


def create_cgroup() -> Path:
    """Creates a child of this process's cgroup, and delegates it to the image's root."""
    mount = run("findmnt", "-nf", "-t", "cgroup2", "-o", "TARGET").stdout.strip()
    own = Path("/proc/self/cgroup").read_text().rpartition("0::")[2].strip()
    cgroup = Path(tempfile.mkdtemp(prefix="ottla-", dir=mount + own))
    cgroup.chmod(0o755)
    for name in (".", "cgroup.procs", "cgroup.threads", "cgroup.subtree_control"):
        os.chown(cgroup / name, FIRST_ID, FIRST_ID)
    return cgroup


def remove_cgroup(cgroup: Path) -> None:
    (cgroup / "cgroup.kill").write_text("1")
    events = cgroup / "cgroup.events"
    wait_until(f"{cgroup} is empty", lambda: "populated 0" in events.read_text())
    for directory, _, _ in os.walk(cgroup, topdown=False):
        os.rmdir(directory)


class Machine:
    def __init__(self, sandbox: Sandbox, name: str) -> None:
        self.sandbox = sandbox
        self.name = name
        self.host = sandbox.add_host(name)
        self.running = sandbox.cleanup.enter_context(ExitStack())
        self.reinstall()

    def reinstall(self) -> None:
        """Boots from a new disk that has only the image."""
        self.power_off()
        self.disk = Path(tempfile.mkdtemp(dir=self.sandbox.directory))
        for name in (".", "changes", "work", "root"):
            (self.disk / name).mkdir(exist_ok=True)
            os.chown(self.disk / name, FIRST_ID, FIRST_ID)
        self.boot()

    def boot(self) -> None:
        cgroup = create_cgroup()
        self.running.callback(remove_cgroup, cgroup)
        command = [*self.host.prefix(), "unshare", "--mount", f"--wd={self.disk}"]
        command += ["sh", "-ec", MOUNT, "mount"]
        command += ["nsenter", f"--user={self._create_user_namespace()}", *ENVIRONMENT]
        # The machine stops even if the tests are killed.
        command += ["setpriv", "--pdeathsig=KILL", "unshare", "--kill-child"]
        command += ["--mount", "--pid", "--cgroup", "--uts", "--ipc"]
        command += ["sh", "-ec", BOOT, "boot", self.name]
        variables = {"CGROUP": str(cgroup), "IMAGE": str(image())}
        log = self.sandbox.directory / f"{self.name}.log"
        process = Process(command, log, variables, start_new_session=True)
        self.running.callback(process.kill)

        # This scope appears once systemd runs, and therefore after the root has changed.
        self.members = cgroup / "init.scope/cgroup.procs"
        process.wait_ready(self.members.exists)
        self.init = int(run("pgrep", "--parent", process.pid).stdout)
        is_booted = "systemctl is-active multi-user.target"
        process.wait_ready(lambda: self.run(is_booted, check=False).returncode == 0)
        self.host.ip("link set eth0 up")

    def _create_user_namespace(self) -> str:
        keeper = self.running.enter_context(LineProcess(["unshare", "--user", "cat"]))
        # `cat` echoes only once the namespace exists.
        keeper.send([""])
        keeper.next()
        for ids in ("uid_map", "gid_map"):
            Path(f"/proc/{keeper.pid}/{ids}").write_text(f"0 {FIRST_ID} {ID_COUNT}")
        return f"/proc/{keeper.pid}/ns/user"

    def power_off(self) -> None:
        """Disconnects the machine first, so that its peers see no closed connections."""
        self.host.ip("link set eth0 down")
        self.running.close()

    def run(self, script: str, **options: Any) -> subprocess.CompletedProcess[Any]:
        """Runs a Bash script as the machine's root, and stops at its first error."""
        command = ["sh", "-ec", 'echo $$ > "$0"; exec "$@"', str(self.members)]
        command += ["nsenter", f"--target={self.init}", "--all", *ENVIRONMENT]
        options.setdefault("input", "")
        return run(*command, "bash", "-euo", "pipefail", "-c", f"cd\n{script}", **options)
