"""Packs the binaries that `.ci/long downloads` has built, and provides places to install them."""

import os
import shutil
from contextlib import closing

import pytest

from system.deploy.sandbox import Sandbox
from system.harness.process import run
from system.harness.tools import BUILD_TIMEOUT, ROOT

from .release import BASE, DOWNLOADS, sysroot

CONTAINERS_CONF = """
[containers]
cgroups = "enabled"
default_ulimits = ["nofile=4096:4096", "nproc=4096:4096"]
http_proxy = false
[engine]
cgroup_manager = "cgroupfs"
events_logger = "file"
runtime = "runc"
tmp_dir = "{0}/tmp"
[network]
network_backend = "cni"
network_config_dir = "{0}/networks"
"""


@pytest.fixture(scope="package", autouse=True)
def packed(tmp_path_factory):
    """Podman and Buildah get a private store, with a base image that has only glibc 2.28."""
    if os.geteuid() != 0 or not shutil.which("podman"):
        pytest.skip("needs root, and the packages that `.ci/long downloads` installs")
    store = tmp_path_factory.mktemp("c")
    (store / "containers.conf").write_text(CONTAINERS_CONF.format(store))
    (store / "storage.conf").write_text(
        f'[storage]\ndriver = "vfs"\ngraphroot = "{store}/images"\nrunroot = "{store}/run"\n'
    )
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("CONTAINERS_CONF", str(store / "containers.conf"))
        patch.setenv("CONTAINERS_STORAGE_CONF", str(store / "storage.conf"))
        patch.setenv("DISABLE_HC_SYSTEMD", "true")
        patch.setenv("BASE_IMAGE", BASE)
        patch.setenv("DOWNLOADS", str(DOWNLOADS))
        (empty := store / "empty").mkdir()
        for cpu, architecture in ("x86_64", "amd64"), ("aarch64", "arm64"):
            image = run("buildah", "from", "scratch").stdout.strip()
            libraries = sysroot(cpu) / "lib64"
            for folder in "/lib", "/lib64":
                run("buildah", "copy", image, *libraries.glob("*.so.[0-9]"), f"{folder}/")
            # As in the distroless image.
            for folder in "/tmp", "/home/nonroot":
                run("buildah", "copy", "--chown=65532:65532", image, empty, folder)
            run("buildah", "config", "--workingdir=/home/nonroot", "--arch", architecture, image)
            run("buildah", "commit", "--rm", "--manifest", BASE, image)
        run(ROOT / "deploy/release", "pack", timeout=BUILD_TIMEOUT)
        yield


@pytest.fixture
def host(tmp_path, monkeypatch):
    """A network with only loopback, where the standard ports are free. `docker` is Podman."""
    (tmp_path / "bin").mkdir()
    (tmp_path / "bin/docker").symlink_to(shutil.which("podman"))
    monkeypatch.setenv("PATH", str(tmp_path / "bin"), prepend=":")
    with closing(Sandbox({})) as sandbox:
        sandbox.create_networks()
        yield sandbox.outside
        sandbox.outside.run("podman", "rm", "--all", "--force", "--volumes")
