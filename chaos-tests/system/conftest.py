"""Rules and fixtures for all system tests."""

import os
import signal
from collections.abc import Generator, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from system.harness.dev import DevCluster

Report = pytest.TestReport | pytest.CollectReport

PARTS = pytest.StashKey[set[str]]()


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--seed", type=int, help="of the randomized tests (default: random)")
    parser.addoption("--minutes", type=float, help="of the tiering (5) or endurance (90) test")
    parser.addoption("--nodes", default=5, type=int, help="in the tiering test")
    parser.addoption("--kube-context", help="use this cluster instead of a disposable one")
    parser.addoption("--kube-image", help="REPOSITORY:TAG of Ottla, for --kube-context")
    parser.addoption("--write", action="store_true", help="update deploy/kubernetes/open")


@pytest.hookimpl(tryfirst=True)
def pytest_configure(config: pytest.Config) -> None:
    # Plugins have not added their own markers yet.
    config.stash[PARTS] = {line.partition(":")[0] for line in config.getini("markers")}
    # An interrupt runs the fixtures' teardown, which stops the servers.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    # nohup ignores this one.
    if signal.getsignal(signal.SIGHUP) == signal.SIG_DFL:
        signal.signal(signal.SIGHUP, signal.default_int_handler)
    direct = os.environ.get("no_proxy", os.environ.get("NO_PROXY", ""))
    os.environ["no_proxy"] = os.environ["NO_PROXY"] = f"127.0.0.1,localhost,{direct}".strip(",")


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    for item in items:
        if not any(marker.name in config.stash[PARTS] for marker in item.iter_markers()):
            raise pytest.UsageError(f"{item.nodeid} needs a marker of pytest.ini, or CI omits it")


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport() -> Generator[None, Report, Report]:
    report = yield
    if report.skipped and not hasattr(report, "wasxfail") and "OTTLA_ALL_TESTS" in os.environ:
        assert isinstance(report.longrepr, tuple)
        report.outcome = "failed"
        report.longrepr = f"{report.longrepr[2]}, but OTTLA_ALL_TESTS is set"
    return report


# A whole module can be skipped too.
pytest_make_collect_report = pytest_runtest_makereport


@pytest.fixture(scope="session", autouse=True)
def report_logs(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[None]:
    yield
    if request.session.testsfailed:
        message = f"The logs and data are in {tmp_path_factory.getbasetemp()}"
        request.config.add_cleanup(lambda: print(message))


@pytest.fixture
def stack(tmp_path: Path) -> Iterator[ExitStack]:
    """Stops a test's processes before its directory is removed."""
    with ExitStack() as stack:
        yield stack


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[DevCluster]:
    """Three new nodes, which restart when they exit."""
    with DevCluster(tmp_path / "ottla", "--restart") as cluster:
        yield cluster


@pytest.fixture
def seed(pytestconfig: pytest.Config) -> int:
    chosen: int | None = pytestconfig.getoption("seed")
    if chosen is None:
        chosen = int.from_bytes(os.urandom(4))
    print(f"repeat with --seed {chosen}")
    return chosen
