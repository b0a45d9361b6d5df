"""A minimal Debian installation of this machine's release, built once with mmdebstrap."""

import os
import platform
from pathlib import Path

from system.harness.process import run
from system.harness.tools import BUILD_TIMEOUT, cached

# The image's users are this range of otherwise unused ids, starting with its root.
FIRST_ID = 1_900_000_000
ID_COUNT = 65536

INSTALLED = "systemd-sysv,dbus,openssh-server"
# Only in APT's cache, so that machines without Internet access can install them.
DOWNLOADED = "prometheus kcat curl openssl"


def image() -> Path:
    release = platform.freedesktop_os_release()["VERSION_CODENAME"]
    return cached(f"debian-{release}", lambda directory: build(release, directory)) / "root"


def build(release: str, directory: Path) -> None:
    run("apt-get", "download", "mmdebstrap", cwd=directory)
    run("dpkg-deb", "-x", *directory.glob("*.deb"), directory)
    root = directory / "root"
    download = f"apt-get install --yes --download-only {DOWNLOADED}"
    command = ["unshare", "--mount-proc", "--pid", "--uts", "--ipc", "--kill-child"]
    command += [f"{directory}/usr/bin/mmdebstrap", "--variant=apt", f"--include={INSTALLED}"]
    command += [f"--customize-hook=APT_CONFIG=$MMDEBSTRAP_APT_CONFIG {download}"]
    command += ["--skip=cleanup/apt", "--dpkgopt=force-unsafe-io"]
    run(*command, release, root, timeout=BUILD_TIMEOUT)
    shift_owners(root)


def shift_owners(root: Path) -> None:
    # find never follows links, which may point out of the image.
    paths = map(Path, run("find", root).stdout.splitlines())
    # Read all owners first, or a file with hard links would be shifted twice.
    for path, status in [(path, path.lstat()) for path in paths]:
        os.lchown(path, FIRST_ID + status.st_uid, FIRST_ID + status.st_gid)
        if not path.is_symlink():
            # Changing the owner clears the set-user-id bit.
            path.chmod(status.st_mode)
