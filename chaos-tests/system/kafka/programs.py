"""A console producer and consumer for each Kafka client.

A producer writes the `KEY:VALUE` lines of its input. A consumer joins a group, and prints values.
"""

import functools
import shutil
import sys
from pathlib import Path

from system.harness.java import SMALL_JVM, jars
from system.harness.kafka import VERSION
from system.harness.process import run
from system.harness.tools import BUILD_TIMEOUT, CACHE, cached

HERE = Path(__file__).parent

CLIENTS = ["confluent-kafka", "kafka-python", "kcat", "java", "franz-go", "kafkajs"]

# The other tests use the newer version of requirements.txt.
OLDER_LIBRDKAFKA = "confluent-kafka==2.11.1"

JAVA_TOOLS = f"org.apache.kafka:kafka-tools:{VERSION}"


@functools.cache
def program(client: str) -> list[object]:
    """Installs a client, and returns the start of its command."""
    python: list[object] = [sys.executable, HERE / "python.py", client]
    match client:
        case "confluent-kafka":
            install = [sys.executable, "-m", "pip", "install", OLDER_LIBRDKAFKA, "--target"]
            packages = cached(OLDER_LIBRDKAFKA, functools.partial(run, *install))
            return ["env", f"PYTHONPATH={packages}", *python]
        case "kafka-python":
            return python
        case "java":
            return ["java", *SMALL_JVM, "-cp", f"{jars(JAVA_TOOLS)}/*"]
        case "franz-go":
            run("go", "build", "-o", CACHE / client, ".", cwd=HERE / client, timeout=BUILD_TIMEOUT)
            return [CACHE / client]
        case "kafkajs":
            shutil.copytree(HERE / client, CACHE / client, dirs_exist_ok=True)
            run("npm", "install", "--no-audit", "--no-fund", cwd=CACHE / client)
            return ["node", CACHE / client / "client.js"]
    return [client]


def java_tool(name: str, bootstrap: str, *arguments: object) -> list[object]:
    tool = f"org.apache.kafka.tools.{name}"
    return [*program("java"), tool, "--bootstrap-server", bootstrap, *arguments]


def producer(client: str, bootstrap: str, topic: str) -> list[object]:
    if client == "kcat":
        options = ["-X", "enable.idempotence=true", "-X", "linger.ms=5"]
        return ["kcat", "-P", "-b", bootstrap, "-t", topic, "-K", ":", *options]
    if client == "java":
        options = ["--property", "parse.key=true", "--property", "key.separator=:"]
        return java_tool("ConsoleProducer", bootstrap, "--topic", topic, *options)
    return [*program(client), "produce", bootstrap, topic]


def consumer(client: str, bootstrap: str, topic: str, group: str) -> list[object]:
    if client == "kcat":
        options = ["-X", "auto.offset.reset=earliest", "-X", "session.timeout.ms=6000"]
        return ["kcat", "-b", bootstrap, *options, "-u", "-q", "-G", group, topic]
    if client == "java":
        options = ["--topic", topic, "--group", group, "--from-beginning"]
        return java_tool("consumer.ConsoleConsumer", bootstrap, *options)
    return [*program(client), "consume", bootstrap, topic, group]
