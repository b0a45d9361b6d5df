"""The tests of the npm packages, and their tarballs outside the checkout."""

import functools
import os
import shutil
import signal
from pathlib import Path

import pytest
from ottla_testing import Cluster

from system.harness.process import LineProcess, run, stop
from system.harness.tools import BUILD_TIMEOUT, ROOT, binary
from system.harness.wait import wait_until

from .manuals import blocks

pytestmark = pytest.mark.sdk

PACKAGES = "typescript", "typescript-testing"


@functools.cache
def build(package):
    for command in ["ci", "--no-audit", "--prefer-offline"], ["run", "build"]:
        run("npm", *command, cwd=ROOT / "sdk" / package, timeout=BUILD_TIMEOUT)


def driver():
    build("typescript")
    return ["node", ROOT / "sdk/conformance/driver.mjs"]


def save(path, code):
    path.write_text(code)
    return path


@pytest.fixture(scope="module")
def project(tmp_path_factory):
    """An empty project, after the READMEs' commands ran on a fresh copy of the sources."""
    checkout, folder = map(tmp_path_factory.mktemp, ("checkout", "project"))
    built = shutil.ignore_patterns("node_modules", "dist", "generated")
    for path in "sdk", "proto/proto":
        shutil.copytree(ROOT / path, checkout / path, ignore=built)
    save(folder / "package.json", "{}")
    env = os.environ | {"CHECKOUT": str(checkout), "OTTLA": str(binary())}
    for package in PACKAGES:
        run("bash", "-ec", *blocks(package, "sh"), cwd=folder, env=env, timeout=BUILD_TIMEOUT)
    shutil.rmtree(checkout)
    return folder


@pytest.fixture(scope="module")
def tools(tmp_path_factory):
    """The folder with the commands of Jest and esbuild."""
    folder = tmp_path_factory.mktemp("tools")
    flags = "--no-audit", "--prefer-offline", "--ignore-scripts", f"--prefix={folder}"
    run("npm", "install", *flags, "jest@30.2.0", "esbuild@0.25.10", timeout=BUILD_TIMEOUT)
    return folder / "node_modules/.bin"


def test_the_node_tests_pass():
    for package in PACKAGES:
        build(package)
    env = os.environ | {"OTTLA": str(binary())}
    run("npm", "test", cwd=ROOT / "sdk/typescript", env=env, timeout=BUILD_TIMEOUT)


def test_the_examples_of_the_readme_run(project, stack):
    cluster = stack.enter_context(Cluster(secure=True, binary=binary()))
    write, read, typed, work, handler, copy, keys = (
        save(project / f"example-{number}.mjs", code)
        for number, code in enumerate(blocks("typescript", "js"))
    )
    for example in write, read, typed, copy:
        assert not run("node", example, env=os.environ | cluster.env).stderr
    assert run("node", keys, env=os.environ | cluster.env).stdout.split() == ["100", "-70"]
    worker = stack.enter_context(LineProcess(["node", work], env=cluster.env))
    assert len(set(worker.take(1_001))) == 1_001
    stop(worker)
    assert worker.returncode == 0
    code = f"""import {{ Client }} from "ottla";
        await new Client().worker("prices").run(new URL("{handler.as_uri()}"));"""
    threads = LineProcess(["node", save(project / "threads.mjs", code)], env=cluster.env)
    assert stack.enter_context(threads).next() == 'baking {"pizza":9}'


def test_the_packages_load_in_default_jest(project, tools):
    code = """const { Client, NotFoundError } = require("ottla");
        const { Cluster } = require("ottla-testing");
        test("a record is read", async () => {
          const cluster = await Cluster.start();
          const client = new Client({ bootstrap: cluster.bootstrap });
          await expect(client.describeTopic("t")).rejects.toThrow(NotFoundError);
          await client.createTopic("t");
          await client.producer({ compression: "gzip" }).send("t", "a");
          const [record] = await client.consumer("t", { group: "g" }).poll();
          expect(record.text()).toBe("a");
          await client.close();
          await cluster.close();
        }, 120_000);"""
    run(tools / "jest", save(project / "jest.spec.js", code), cwd=project)


def test_a_minified_bundle_runs_and_keeps_the_names_of_errors(project, tools, node, tmp_path):
    code = """import { Client } from "ottla";
        await new Client().describeTopic("missing").catch((error) => console.log(error.name));"""
    bundle = tmp_path / "bundle.mjs"
    flags = "--bundle", "--minify", "--format=esm", "--platform=node", f"--outfile={bundle}"
    run(tools / "esbuild", save(project / "entry.mjs", code), *flags)
    assert run("node", bundle, env=os.environ | node.env).stdout == "NotFoundError\n"


def test_the_examples_match_the_installed_types(project):
    build("typescript")
    tools = ROOT / "sdk/typescript/node_modules"
    examples = [code for package in PACKAGES for code in blocks(package, "js")]
    files = [save(project / f"typed-{number}.mts", code) for number, code in enumerate(examples)]
    flags = "--noEmit", "--strict", "--module", "nodenext", "--target", "es2022"
    run(tools / ".bin/tsc", *flags, "--typeRoots", tools / "@types", *files, cwd=project)


def test_the_bundled_binary_runs_in_parallel(project):
    for name in "ab":
        save(project / f"{name}.test.mjs", *blocks("typescript-testing", "js"))
    flags = "--test", "--test-concurrency=2", "--test-reporter=tap"
    assert "# pass 2" in run(shutil.which("node"), *flags, cwd=project, env={}).stdout


@pytest.mark.parametrize("is_killed", [True, False], ids=["killed", "not closed"])
def test_no_cluster_outlives_its_runner(project, stack, is_killed):
    code = """import { Cluster } from "ottla-testing";
        const cluster = await Cluster.start();
        await cluster.freeze(1);
        console.log(cluster.nodes.get(1).log);
        process.stdin.resume();"""
    runner = stack.enter_context(LineProcess(["setsid", "node", save(project / "run.mjs", code)]))
    directory = Path(runner.next()).parent
    process = Path("/proc", (directory / "pid").read_text().strip())
    assert process.exists()
    if is_killed:
        os.killpg(runner.pid, signal.SIGKILL)
    else:
        assert runner.finish() == 0
    wait_until("the cleanup", lambda: directory.parent.exists() or process.exists(), False)
