"""Each package is installed as the manual says, without Rust, and survives a failover."""

import json
import os
import re
import shutil
import sys
import tarfile
import zipfile
from pathlib import Path

import pytest

from system.deploy import debian_image
from system.harness.process import run
from system.harness.tools import ROOT
from system.kubernetes.installation import CHART, Installation, blocks
from system.kubernetes.machine import VERSION, Machine
from system.sdk import manuals

from .release import BASE, DOWNLOADS, commands, download, python_tools, sysroot

pytestmark = pytest.mark.downloads

SMOKE = ROOT / "deploy/test/smoke"
SURVIVED = "1000 records survived"
CONTAINER = ["podman", "run", "--rm", "--network=none", "--env=DOWNLOADS=/downloads"]
CONTAINER += [f"--volume={DOWNLOADS}:/downloads:ro", f"--volume={SMOKE}:/smoke:ro"]


START = "exec 3< <(exec ottla dev); dev=$!; trap 'kill $dev; cat <&3' EXIT; grep -q ^ready <&3\n"
WITHOUT_NODE_1 = f"{START}kill -9 $(cat ottla-data/node-1/pid)\n"


def shell(host, folder, script, *path):
    env = f"PATH={':'.join(map(str, path))}:/usr/bin:/bin", f"HOME={folder}"
    return host.run("env", "-i", f"--chdir={folder}", *env, "bash", "-ec", script).stdout


def test_every_file_has_a_checksum():
    checked = run("bash", "-ec", *commands("Installation"), cwd=DOWNLOADS).stdout.splitlines()
    assert sorted(checked) == sorted(f"{it.name}: OK" for it in DOWNLOADS.glob("ottla*"))
    assert len(checked) == 14


@pytest.mark.parametrize("cpu", ["x86_64", "aarch64"])
def test_wheels_are_valid_for_pypi(cpu):
    wheel, python = download(f"*-manylinux_2_28_{cpu}.whl"), python_tools()
    run(python, "-m", "twine", "check", "--strict", wheel, download("ottla-*.whl"))
    report = run(python, "-m", "auditwheel", "show", wheel).stdout
    assert int(re.search(rf'tag:\s+"manylinux_2_(\d+)_{cpu}"', report)[1]) <= 28
    assert wheel.stat().st_size < 100e6
    licences = zipfile.Path(wheel, f"ottla_testing-{VERSION}.dist-info/licenses/")
    assert "Apache License" in (licences / "LICENSE").read_text()
    for notice in "Mozilla Public License", "zstd/LICENSE", "Microsoft Corporation", "openraft":
        assert notice in (licences / "NOTICES").read_text()


def test_python(host, tmp_path):
    env = os.environ | {"PATH": f"{Path(sys.executable).resolve().parent}:/usr/bin:/bin"}
    run("bash", "-ec", commands("Python")[0] + "pip install pytest", cwd=tmp_path, env=env)
    assert SURVIVED in shell(host, tmp_path, SMOKE, tmp_path / ".venv/bin")
    code = 'import ottla; print("offset", ottla.Client().send("numbers", "0").offset)'
    script = f"{WITHOUT_NODE_1}python -c '{code}'"
    assert "offset 1000" in shell(host, tmp_path, script, tmp_path / ".venv/bin")
    (tmp_path / "test_it.py").write_text(*manuals.blocks("python-testing", "python"))
    assert "1 passed" in shell(host, tmp_path, "pytest", tmp_path / ".venv/bin")


def test_npm(host, tmp_path):
    (tmp_path / "package.json").write_text("{}")
    run("bash", "-ec", *commands("Node.js"), cwd=tmp_path)
    modules = tmp_path / "node_modules"
    path = modules / ".bin", Path(shutil.which("node")).parent
    assert SURVIVED in shell(host, tmp_path, SMOKE, *path)
    (tmp_path / "send.mjs").write_text("""import { Client } from "ottla";
        const client = new Client();
        console.log("offset", (await client.send("numbers", "0")).offset);
        await client.close();""")
    assert "offset 1000" in shell(host, tmp_path, f"{WITHOUT_NODE_1}node send.mjs", *path)
    (tmp_path / "it.test.mjs").write_text(*manuals.blocks("typescript-testing", "js"))
    assert "# pass 1" in shell(host, tmp_path, "node --test --test-reporter=tap", *path)

    manifest = json.loads((modules / "ottla-testing/package.json").read_text())
    expected = {f"ottla-testing-linux-{cpu}": VERSION for cpu in ("x64", "arm64")}
    assert manifest["optionalDependencies"] == expected
    with pytest.raises(RuntimeError, match="EBADPLATFORM"):
        run("npm", "install", "--offline", download("*-linux-arm64-*.tgz"), cwd=tmp_path)
    assert (modules / "ottla-testing-linux-x64/NOTICES").exists()
    shutil.rmtree(modules / "ottla-testing-linux-x64")
    with pytest.raises(RuntimeError, match="ottla-testing-linux-x64 is not installed"):
        shell(host, tmp_path, "ottla --version", *path)


def test_tarball_on_the_oldest_glibc(host):
    script = f"/bin/busybox --install -s /bin\n{commands('Packages')[0]}"
    script += "test -s ottla-*/share/doc/ottla/NOTICES\n/smoke"
    busybox = f"--volume={shutil.which('busybox')}:/bin/busybox:ro"
    assert SURVIVED in host.run(*CONTAINER, busybox, BASE, "busybox", "sh", "-ec", script).stdout


def test_debian_package(host):
    script = commands("Packages")[1] + "test -s /usr/share/doc/ottla/NOTICES\n"
    script += "cd /var/lib/ottla\nrunuser -u ottla /smoke"
    root = f"{debian_image.image()}:O"
    assert SURVIVED in host.run(*CONTAINER, "--rootfs", root, "bash", "-ec", script).stdout


def test_chart_with_the_image(tmp_path, tmp_path_factory, stack):
    machine = Machine(tmp_path_factory.mktemp("kube"), stack)
    run("sh", "-c", 'gzip -dc "$0" >image.tar', download("*-image-*-amd64.*"), cwd=tmp_path)
    machine.ctr("images", "import", tmp_path / "image.tar")
    machine.import_kubectl()
    machine.add_volumes()
    site = Installation(tmp_path, machine.kubeconfig, machine.prefix, f"ottla:{VERSION}")
    site.run("bash", "-ec", blocks("Install")[0].replace(CHART, str(download("*-chart-*"))))
    site.ottla("topic", "create", "lines")
    site.ottla("produce", "lines", input="a\nb\n")
    assert site.ottla("consume", "lines", "--until=end", node=3) == "a\nb\n"


def unpack(cpu, folder):
    run("tar", "-xzf", download(f"*-{cpu}-linux.tar.gz"), cwd=folder)
    return folder / f"ottla-{VERSION}-{cpu}-linux/bin"


def test_all_arm_packages_have_the_same_binary(tmp_path):
    expected = (unpack("aarch64", tmp_path) / "ottla").read_bytes()
    run("dpkg-deb", "-x", download("*_arm64.deb"), tmp_path)
    found = [(tmp_path / "usr/bin/ottla").read_bytes()]
    found += [zipfile.Path(download("*_aarch64.whl"), "ottla_testing/ottla").read_bytes()]
    with tarfile.open(download("*-linux-arm64-*.tgz")) as package:
        found += [package.extractfile("package/ottla").read()]
    with tarfile.open(download("*-image-*-arm64.*")) as image:
        [manifest] = json.load(image.extractfile("manifest.json"))
        assert json.load(image.extractfile(manifest["Config"]))["architecture"] == "arm64"
        with tarfile.open(fileobj=image.extractfile(manifest["Layers"][-1])) as layer:
            found += [layer.extractfile("usr/bin/ottla").read()]
    assert [it == expected for it in found] == [True] * 4


def test_arm_fails_over_and_x86_opens_its_data(host, tmp_path):
    (tmp_path / "target").mkdir()
    (tmp_path / "target/debug").symlink_to(unpack("aarch64", tmp_path))
    # Since Linux 6.7, a user namespace has its own table of interpreters. 0xb7 is ARM64 in ELF.
    (tmp_path / "arm").write_text(rf"""
        mkdir formats && mount -t binfmt_misc none formats
        echo ':arm:M:18:\xb7\x00::{shutil.which("qemu-aarch64")}:' >formats/register
        export QEMU_LD_PREFIX={sysroot("aarch64")}
        {START}{commands("Try it", "README.md")[0]}
        kill $!; wait $!""")
    (tmp_path / "x86").write_text(f"{START}ottla consume numbers --until end >read")
    isolated = "unshare --map-root-user --mount-proc --pid --kill-child bash -eo pipefail"
    assert "\n1000\n" in shell(host, tmp_path, f"{isolated} arm", tmp_path / "target/debug")
    shell(host, tmp_path, f"{isolated} x86", unpack("x86_64", tmp_path))
    assert (tmp_path / "read").read_text().split() == [str(n + 1) for n in range(1000)]
