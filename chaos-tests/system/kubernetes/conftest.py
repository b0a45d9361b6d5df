import os
import shutil
from contextlib import ExitStack

import pytest

from system.harness.process import run
from system.harness.tools import binary, conda

from .installation import Installation
from .machine import REPOSITORY, VERSION, Machine


@pytest.fixture(scope="package")
def machine(pytestconfig, tmp_path_factory):
    if pytestconfig.getoption("kube_context"):
        pytest.skip("needs the machine of the disposable cluster")
    if os.geteuid() != 0 or not shutil.which("containerd"):
        pytest.skip("needs root, and the packages that `.ci/long kubernetes` installs")
    with ExitStack() as stack:
        machine = Machine(tmp_path_factory.mktemp("kube"), stack)
        machine.import_ottla(VERSION, binary())
        machine.import_kubectl()
        yield machine


@pytest.fixture
def site(request, pytestconfig, tmp_path):
    """An empty namespace that enforces the `restricted` Pod Security Standard."""
    if context := pytestconfig.getoption("kube_context"):
        image, kubeconfig = pytestconfig.getoption("kube_image"), tmp_path / "kubeconfig"
        assert image, "--kube-context needs --kube-image"
        view = run(
            conda("kubectl"), "config", "view", "--minify", "--flatten", "--context", context
        )
        kubeconfig.write_text(view.stdout)
        request.addfinalizer(kubeconfig.unlink)
        site = Installation(tmp_path, kubeconfig, [], image)
    else:
        machine = request.getfixturevalue("machine")
        machine.add_volumes()
        site = Installation(tmp_path, machine.kubeconfig, machine.prefix, f"{REPOSITORY}:{VERSION}")
    # Fails if it exists, so that only the test's own namespace is ever deleted.
    site.kubectl("create", "--save-config", "-f", "deploy/kubernetes/open/namespace.yaml")
    (tmp_path / "password").write_text("from a secret\n")
    yield site
    logs = ["logs", "-l=!none", "--all-containers", "--prefix", "--ignore-errors", "--tail=300"]
    state = [site.kubectl(*it, check=False) for it in (["get", "pods,pvc"], ["events"], logs)]
    (tmp_path / "kubernetes.log").write_text("\n".join(state))
    site.kubectl("delete", "statefulsets,services", "--all")
    site.kubectl("delete", "pods", "--all", "--grace-period=1")
    site.kubectl("delete", "namespace", "ottla")
