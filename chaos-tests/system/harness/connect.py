"""Kafka Connect."""

from pathlib import Path

from .java import LOGGER, SMALL_JVM, jars
from .kafka import VERSION
from .process import Process, run


def start_worker(properties: str, log: Path, version: str = VERSION) -> Process:
    """Starts a distributed worker, which keeps its files beside `log`."""
    config = log.with_name("worker.properties")
    # The default scans every class of every jar, which is slow.
    config.write_text(f"{properties}plugin.discovery=service_load\n")
    libraries = jars(f"org.apache.kafka:connect-runtime:{version}", LOGGER)
    options = [*SMALL_JVM, "-Dorg.slf4j.simpleLogger.showDateTime=true"]
    options += [f"-Djava.io.tmpdir={log.parent}", "-cp", f"{libraries}/*"]
    main = "org.apache.kafka.connect.cli.ConnectDistributed"
    return Process(["java", *options, main, config], log)


def is_ready(address: str) -> bool:
    return not run("curl", "--fail", f"http://{address}/health", check=False).returncode


def check_tasks(log: Path) -> None:
    _, failed, trace = log.read_text().partition("Task is being killed")
    assert not failed, failed + trace[:3000]
