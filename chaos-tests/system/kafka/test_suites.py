"""Runs the test suites of Kafka clients, each against a new cluster.

suite_exceptions.toml lists the tests that are skipped or expected to fail, with the reasons. The
run fails if any other test fails, if an expected failure passes, or if a suite cannot be fetched
or built. Once built, they take about 7 minutes on two 2 GHz cores, and librdkafka-share another 9;
it needs a release build.
"""

from __future__ import annotations

import concurrent.futures
import contextlib
import fnmatch
import functools
import json
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import tomllib
from collections.abc import Callable
from dataclasses import dataclass

import pytest

from system.harness.dev import DevCluster
from system.harness.process import run
from system.harness.tools import BUILD_TIMEOUT, CACHE, binary

SUITES = CACHE / "suites"
EXCEPTIONS = pathlib.Path(__file__).with_name("suite_exceptions.toml")

FRANZ_GO = "v1.22.3"
KAFKA_PYTHON = "3.0.13"
RDKAFKA, RDKAFKA_SYS = "0.39.0", "4.11.1"

# The broker version that kafka-python infers from ApiVersions. It selects its tests by version.
KAFKA_VERSION = "4.3"

# Concurrent librdkafka test processes. They mostly wait.
AT_ONCE = 4

Command = list[str | pathlib.Path]

# Whether each test passed, by name. Skipped tests are omitted.
Outcomes = dict[str, bool]


@dataclass(frozen=True)
class Suite:
    """`run` takes the cluster's addresses and the test names or patterns to skip. `partitions` is
    the partition count that the suite expects of automatically created topics."""

    name: str
    partitions: int
    prepare: Callable[[], None]
    run: Callable[[str, list[str]], Outcomes]
    nodes: int = 3


@dataclass(frozen=True)
class Listed:
    """A test name or pattern that is expected to fail, or is skipped if `is_run` is false."""

    test: str
    is_run: bool


def said(
    command: Command,
    log: pathlib.Path,
    seconds: float,
    cwd: pathlib.Path | None = None,
    env: dict[str, str] | None = None,
) -> str:
    """Runs a command, and logs and returns its output. Kills its process group on timeout."""
    with open(log, "w") as output:
        process = subprocess.Popen(
            command,
            cwd=cwd,
            env=os.environ | (env or {}),
            stdout=output,
            stderr=subprocess.STDOUT,
            start_new_session=True,
        )
        try:
            process.wait(seconds)
        except subprocess.TimeoutExpired:
            print(f"{log.stem} timed out after {seconds:.0f} s", flush=True)
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()
    return log.read_text(errors="replace")


def build(*command: str | pathlib.Path, cwd: pathlib.Path = SUITES) -> str:
    """Runs a command that must succeed, and returns its output."""
    return str(run(*command, cwd=cwd, timeout=BUILD_TIMEOUT).stdout)


def copy_once(source: pathlib.Path, folder: pathlib.Path) -> None:
    """Copies downloaded sources, so that the package cache stays unmodified."""
    if not folder.exists():
        unfinished = SUITES / "unfinished"
        shutil.rmtree(unfinished, ignore_errors=True)
        shutil.copytree(source, unfinished)
        unfinished.rename(folder)


# franz-go


def go_test(*options: str) -> Command:
    """Builds the command that tests franz-go in Go's module cache: some tests read the source."""
    module = f"github.com/twmb/franz-go@{FRANZ_GO}"
    source = json.loads(build("go", "mod", "download", "-json", module))["Dir"]
    return ["go", "-C", source, "test", "-count=1", *options, "./pkg/kgo"]


def prepare_franz_go() -> None:
    build(*go_test("-run=^$"))


def run_franz_go(kafka: str, left_out: list[str]) -> Outcomes:
    skip = "|".join(f"^{test}$" for test in left_out) or "^$"
    env = {"KGO_SEEDS": kafka, "KGO_TEST_RECORDS": "10000", "KGO_LOG_LEVEL": "none"}
    command = go_test("-v", f"-skip={skip}", "-timeout=15m")
    output = said(command, SUITES / "franz-go.log", 1_000, env=env)
    began = re.findall(r"^=== RUN +(Test[^/\s]+)$", output, re.MULTILINE)
    ended = {test: how for how, test in re.findall(r"^--- (\w+): (\S+)", output, re.MULTILINE)}
    return {test: ended.get(test) == "PASS" for test in began if ended.get(test) != "SKIP"}


# kafka-python

# The source package lacks this module, which starts servers. The cluster is already running.
SERVICE = """\
class ExternalService:
    def __init__(self, host, port=9092):
        self.host, self.port = host, port

    def open(self):
        pass

    close = dump_logs = open

    def wait_for(self, *args, **kwargs):
        pass


class SpawnedService:
    pass
"""


def prepare_kafka_python() -> None:
    venv = SUITES / "kafka-python-venv"
    if not venv.exists():
        build(sys.executable, "-m", "venv", venv)
    pip: Command = [venv / "bin" / "python", "-m", "pip"]
    package = f"kafka-python=={KAFKA_PYTHON}"
    tools = ["pytest", "pytest-mock", "pytest-timeout", "py", "lz4", "python-snappy", "zstandard"]
    build(*pip, "install", package, *tools)
    build(*pip, "download", "--no-deps", "--no-binary=kafka-python", package)
    build("tar", "xf", f"kafka_python-{KAFKA_PYTHON}.tar.gz")
    tests = SUITES / f"kafka_python-{KAFKA_PYTHON}" / "test"
    # Make the tests use the installed package.
    shutil.rmtree(tests.parent / "kafka")
    (tests / "__init__.py").touch()
    (tests / "service.py").write_text(SERVICE)


def run_kafka_python(kafka: str, left_out: list[str], only: str = "test") -> Outcomes:
    # The suite accepts only one address.
    env = {"KAFKA_URI": f"kafka://{kafka.split(',')[0]}", "KAFKA_VERSION": KAFKA_VERSION}
    python = SUITES / "kafka-python-venv" / "bin" / "python"
    options = ["--timeout=120", "--timeout-method=signal", "--show-capture=no", "-rA"]
    chosen = ["-k", " and ".join([only, *(f"not ({test})" for test in left_out)])]
    output = said(
        [python, "-m", "pytest", "test/integration", *options, *chosen],
        SUITES / "kafka-python.log",
        900,
        cwd=SUITES / f"kafka_python-{KAFKA_PYTHON}",
        env=env | {"KAFKA_ROOT": str(SUITES)},
    )
    found = re.findall(r"^(PASSED|FAILED|ERROR) \S+?::(\S+)", output, re.MULTILINE)
    return {test: verdict == "PASSED" for verdict, test in found}


# librdkafka and rust-rdkafka, which contains it

LIBRDKAFKA = SUITES / f"librdkafka-{RDKAFKA_SYS}"
RUST_RDKAFKA = SUITES / f"rust-rdkafka-{RDKAFKA}"

# In the name of each test of librdkafka's share consumer.
SHARE = "_share_"


def crates() -> dict[str, pathlib.Path]:
    """Fetches both crates, and returns their source directories."""
    folder = SUITES / "crates"
    (folder / "src").mkdir(parents=True, exist_ok=True)
    (folder / "src" / "lib.rs").touch()
    (folder / "Cargo.toml").write_text(
        "[package]\nname = 'suites'\nedition = '2024'\n\n[workspace]\n\n[dependencies]\n"
        f"rdkafka = '={RDKAFKA}'\nrdkafka-sys = '={RDKAFKA_SYS}'\n"
    )
    found = json.loads(build("cargo", "metadata", "--format-version=1", cwd=folder))["packages"]
    return {package["name"]: pathlib.Path(package["manifest_path"]).parent for package in found}


def isolate_regex_rounds() -> None:
    """Restricts two patterns to the topics of their round. The test deletes the previous round's
    topics with a consumer that allows auto-creation, so a metadata refresh can re-create them."""
    path = LIBRDKAFKA / "tests" / "0033-regex_subscribe.c"
    pattern = r'"(\^\.\*regex_subscribe_\w+\.\*)"'
    path.write_text(re.sub(pattern, r'rd_strdup(tsprintf("\1%s", groupid))', path.read_text()))


def prepare_librdkafka() -> None:
    copy_once(crates()["rdkafka-sys"] / "librdkafka", LIBRDKAFKA)
    if (LIBRDKAFKA / "tests" / "test-runner").exists():
        return
    isolate_regex_rounds()
    # The tests mostly wait, so optimisation would only make the build slower.
    disabled = ["curl", "gssapi", "optimization", "debug-symbols"]
    build("./configure", *(f"--disable-{what}" for what in disabled), cwd=LIBRDKAFKA)
    build("make", "-j2", "libs", cwd=LIBRDKAFKA)
    build("make", "-j2", "-C", "tests", "build", cwd=LIBRDKAFKA)


def librdkafka_tests() -> list[str]:
    """Returns the automatic tests that need a real broker."""
    source = (LIBRDKAFKA / "tests" / "test.c").read_text()
    return [
        test
        for test, flags in re.findall(r"^    _TEST\((\w+),\s*([\w |]+)", source, re.MULTILINE)
        if flags.strip() in ("0", "TEST_F_SOCKEM") and not test.endswith("_mock")
    ]


def configure_librdkafka(kafka: str, suite: str) -> pathlib.Path:
    """Points the tests at the cluster, and returns an empty directory for their logs."""
    (LIBRDKAFKA / "tests" / "test.conf").write_text(f"bootstrap.servers={kafka}\n")
    logs = SUITES / f"{suite}-logs"
    shutil.rmtree(logs, ignore_errors=True)
    logs.mkdir()
    return logs


def run_test_runner(chosen: dict[str, str], log: pathlib.Path, seconds: int, *flags: str) -> str:
    """Runs the chosen librdkafka tests, except those that need no broker (-L)."""
    env = chosen | {"TEST_KAFKA_VERSION": "4.2.0", "LD_LIBRARY_PATH": "../src:../src-cpp"}
    command: Command = ["./test-runner", "-p1", "-L", *flags]
    return said(command, log, seconds, cwd=LIBRDKAFKA / "tests", env=env)


def librdkafka_runs() -> list[tuple[dict[str, str], list[str]]]:
    """Returns the environment and tests of each run, without the share consumer's. Tests with the
    same number run together; each subtest of the admin test runs separately."""
    numbers: dict[str, list[str]] = {}
    for test in librdkafka_tests():
        if SHARE not in test:
            numbers.setdefault(test[:4], []).append(test)
    [admin] = numbers.pop("0081")
    source = (LIBRDKAFKA / "tests" / "0081-admin.c").read_text()
    parts = re.findall(r"static void\s+(do_test_\w+)\(", source)
    return [
        *(({"TESTS": number}, tests) for number, tests in numbers.items()),
        *(({"TESTS": "0081", "SUBTESTS": part}, [f"{admin}/{part}"]) for part in parts),
    ]


def run_librdkafka(kafka: str, left_out: list[str]) -> Outcomes:
    logs = configure_librdkafka(kafka, "librdkafka")

    def run_one(chosen: dict[str, str], tests: list[str]) -> Outcomes:
        # -Q selects the quick form of each test.
        output = run_test_runner(chosen, logs / "-".join(chosen.values()), 180, "-Q")
        found = re.findall(r"= Test (\w+) (\w+) =", output)
        ended = {test: dict(found).get(test.split("/")[0]) for test in tests}
        return {test: how == "PASSED" for test, how in ended.items() if how != "SKIPPED"}

    outcomes: Outcomes = {}
    with concurrent.futures.ThreadPoolExecutor(AT_ONCE) as pool:
        runs = []
        for chosen, tests in librdkafka_runs():
            wanted = [test for test in tests if not is_in(test, left_out)]
            if wanted:
                runs.append(pool.submit(run_one, chosen, wanted))
        for one in runs:
            outcomes |= one.result()
    return outcomes


def share_subtests(test: str) -> dict[str, str]:
    """Returns the SUBTESTS filter of each subtest of a share consumer test, by name."""
    [path] = (LIBRDKAFKA / "tests").glob(f"{test[:4]}-*.c")
    source = path.read_text()
    functions = re.finditer(r"(?ms)^(?:static void|int)\s+(\w+)\(.*?^}", source)
    bodies = {function[1]: function for function in functions}
    filters = {}
    for name in re.findall(r"^ +(\w+)\(", bodies[f"main_{test}"][0], re.MULTILINE):
        if name not in bodies:
            continue
        by_level = bodies[name][0].find('SUB_TEST("isolation.level=%s"')
        if by_level < 0:
            filters[f"{test}/{name}"] = f"{name}:"
            continue
        # The runner matches the filter against "FUNCTION:LINE: PARAMETERS".
        line = source.count("\n", 0, bodies[name].start() + by_level) + 1
        for level in ["read_committed", "read_uncommitted"]:
            filters[f"{test}/{name}/{level}"] = f"{name}:{line}: isolation.level={level}"
    if not filters:
        raise RuntimeError(f"found no subtests in {path}")
    return filters


def run_librdkafka_share(kafka: str, left_out: list[str]) -> Outcomes:
    """Runs each subtest in its own process, because a failure ends the process. The subtests of a
    test run in sequence, because they share group and transactional ids."""
    logs = configure_librdkafka(kafka, "librdkafka-share")

    def run_one(test: str) -> Outcomes:
        outcomes = {}
        for name, chosen in share_subtests(test).items():
            if is_in(name, left_out):
                continue
            # Not with -Q, which omits almost all of these subtests.
            log = logs / name.replace("/", "-")
            output = run_test_runner({"TESTS": test[:4], "SUBTESTS": chosen}, log, 400)
            # A test also passes if the filter matches no subtest.
            outcomes[name] = f"[ {chosen}" in output and f"= Test {test} PASSED =" in output
        return outcomes

    tests = [test for test in librdkafka_tests() if SHARE in test]
    with concurrent.futures.ThreadPoolExecutor(len(tests)) as pool:
        return {name: passed for some in pool.map(run_one, tests) for name, passed in some.items()}


def prepare_rust_rdkafka() -> None:
    copy_once(crates()["rdkafka"], RUST_RDKAFKA)
    manifest = RUST_RDKAFKA / "Cargo.toml"
    if "[workspace]" not in manifest.read_text():
        # Keep Cargo from treating it as a member of the enclosing workspace.
        with open(manifest, "a") as file:
            file.write("\n[workspace]\n")
    build(*cargo_test(), "--no-run", cwd=RUST_RDKAFKA)


def cargo_test() -> Command:
    return ["cargo", "test", "--tests", "--no-fail-fast", "--target-dir", SUITES / "rust-target"]


def run_rust_rdkafka(kafka: str, left_out: list[str]) -> Outcomes:
    skip = ["--exact", *(option for test in left_out for option in ("--skip", test))]
    output = said(
        [*cargo_test(), "--", *skip],
        SUITES / "rust-rdkafka.log",
        900,
        cwd=RUST_RDKAFKA,
        env={"KAFKA_HOST": kafka, "RUST_LOG": "off"},
    )
    found = re.findall(r"^test (\S+) \.\.\. (ok|FAILED)", output, re.MULTILINE)
    # A test binary that crashes or times out reports no result for its remaining tests.
    started = re.findall(r"^running \d+ tests?$", output, re.MULTILINE)
    if len(started) != len(re.findall(r"^test result: ", output, re.MULTILINE)):
        found.append(("an unfinished test binary", "FAILED"))
    # Several test binaries have tests with the same name.
    return {test: (test, "FAILED") not in found for test, _ in found}


ALL = [
    Suite("franz-go", 1, prepare_franz_go, run_franz_go),
    Suite("kafka-python", 4, prepare_kafka_python, run_kafka_python),
    Suite(
        "kafka-python-one-node",
        4,
        prepare_kafka_python,
        functools.partial(run_kafka_python, only="test_delete_records"),
        nodes=1,
    ),
    Suite("librdkafka", 4, prepare_librdkafka, run_librdkafka),
    Suite("librdkafka-share", 4, prepare_librdkafka, run_librdkafka_share),
    Suite("rust-rdkafka", 3, prepare_rust_rdkafka, run_rust_rdkafka),
]


def is_in(test: str, patterns: list[str]) -> bool:
    return any(fnmatch.fnmatchcase(test, pattern) for pattern in patterns)


def listed(suite: str) -> list[Listed]:
    """Returns the suite's entries in suite_exceptions.toml."""
    entries = tomllib.loads(EXCEPTIONS.read_text()).get(suite, {})
    return [
        Listed(test, is_run={"skip": False, "fail": True}[kind])
        for kind, groups in entries.items()
        for group in groups
        for test in group["tests"]
    ]


def surprises(outcomes: Outcomes, known: list[Listed]) -> list[str]:
    patterns = [one.test for one in known if one.is_run]
    told = []
    for test, passed in sorted(outcomes.items()):
        if passed == is_in(test, patterns):
            told.append(f"{test} {'passes, and is listed' if passed else 'fails'}")
    return told


@pytest.mark.kafka
@pytest.mark.timeout(2 * BUILD_TIMEOUT)
@pytest.mark.parametrize("suite", ALL, ids=lambda suite: suite.name)
def test_suite(suite: Suite, tmp_path: pathlib.Path) -> None:
    SUITES.mkdir(parents=True, exist_ok=True)
    suite.prepare()
    known, flags = listed(suite.name), ["--restart", f"--nodes={suite.nodes}"]
    with DevCluster(tmp_path, *flags, binary=binary(release=True)) as cluster:
        cluster.cli("cluster", "config", "--set", f"num_partitions={suite.partitions}")
        outcomes = suite.run(cluster.kafka, [one.test for one in known if not one.is_run])
    print(f"{sum(outcomes.values())} of {len(outcomes)} tests pass; the logs are in {SUITES}")
    assert outcomes, "no test ran"
    unexpected = surprises(outcomes, known)
    assert not unexpected, "\n".join(unexpected)
