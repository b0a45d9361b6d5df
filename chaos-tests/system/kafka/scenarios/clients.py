"""Real Kafka clients under remote control, so that each scenario is written once for all of them.

A driver process (Driver.java, driver.py) holds any number of producers and consumers. A request is
a line `HANDLE METHOD ARGUMENT...`. The response is `HANDLE ok RESULT...`, or `HANDLE error NAME
MESSAGE` with `retriable` in place of `error` if the application should repeat the call. Records are
`PARTITION:VALUE` and offsets `PARTITION:OFFSET`.
"""

import collections
import concurrent.futures
import functools
import itertools
import pathlib
import queue
import subprocess
import sys
import threading

from system.harness.java import LOGGER, SMALL_JVM, compiled, jars
from system.harness.loop import Loop
from system.harness.process import Process
from system.harness.wait import TIMEOUT, wait_until

HERE = pathlib.Path(__file__).resolve().parent

JAVA_2, JAVA_3, JAVA_4_1, JAVA_4 = "java-2.0.1", "java-3.9.1", "java-4.1.0", "java-4.4.0"
LIBRDKAFKA = "librdkafka"
CURRENT = [JAVA_3, JAVA_4, LIBRDKAFKA]
ALL = [JAVA_2, JAVA_4_1, *CURRENT]

PARTITIONS = 4

Record = collections.namedtuple("Record", "partition offset value")
Transaction = collections.namedtuple("Transaction", "coordinator state producer_id epoch")


def driver_command(client):
    def libraries(name):
        return jars(f"org.apache.kafka:kafka-clients:{name.removeprefix('java-')}", LOGGER)

    if client == LIBRDKAFKA:
        return [sys.executable, HERE / "driver.py"]
    # Linking is lazy, so these classes also run with the versions that lack some of the methods.
    classes = compiled(HERE / "Driver.java", libraries(JAVA_3), "-Xlint:all,-path", "-Werror")
    options = ["-Dorg.slf4j.simpleLogger.showDateTime=true"]
    options += ["-Dorg.slf4j.simpleLogger.dateTimeFormat=HH:mm:ss.SSS"]
    return ["java", *SMALL_JVM, *options, "-cp", f"{classes}:{libraries(client)}/*", "Driver"]


def in_parallel(function, items):
    items = list(items)
    with concurrent.futures.ThreadPoolExecutor(len(items)) as pool:
        return list(pool.map(function, items))


class ClientError(Exception):
    def __init__(self, call, status, name, *message):
        super().__init__(f"{call}: {name}: {' '.join(message)}")
        self.name, self.retriable = name, status == "retriable"


def retrying(call, *arguments):
    while True:
        try:
            return call(*arguments)
        except ClientError as error:
            if not error.retriable:
                raise


class Driver:
    def __init__(self, command, log):
        self.process = Process(command, log, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self.lock, self.responses = threading.Lock(), {}
        threading.Thread(target=self.read, daemon=True).start()

    def read(self):
        for line in self.process.stdout:
            name, *response = line.split()
            self.responses.pop(name).put(response)
        with self.lock:
            for waiting in self.responses.values():
                waiting.put(None)

    def call(self, name, method, *arguments):
        with self.lock:
            waiting = self.responses[name] = queue.SimpleQueue()
            print(name, method, *arguments, file=self.process.stdin, flush=True)
        try:
            response = waiting.get(timeout=TIMEOUT)
        except queue.Empty:
            raise AssertionError(f"{name} {method} hangs") from None
        assert response, f"the driver exited during {name} {method}"
        if response[0] != "ok":
            raise ClientError(f"{name} {method}", *response)
        return response[1:]


class Handle:
    """A producer, consumer or admin client. Its methods are those of the drivers."""

    def __init__(self, driver, name):
        self.driver, self.name, self.lock = driver, name, threading.Lock()

    def call(self, method, *arguments):
        with self.lock:
            return self.driver.call(self.name, method, *arguments)

    def __getattr__(self, method):
        return functools.partial(self.call, method)

    def poll(self):
        return [Record(*record.split(":")) for record in self.call("poll")]

    def transaction(self, transactional_id):
        return Transaction(*self.call("transaction", transactional_id))


def next_offsets(records):
    return {one.partition: f"{one.partition}:{int(one.offset) + 1}" for one in records}.values()


def await_balance(*consumers):
    """Polls until the consumers, of a topic that is still empty, have equal shares."""

    def has_share(consumer):
        assert not consumer.poll()
        return len(consumer.assignment()) == PARTITIONS // len(consumers)

    wait_until("a balanced group", lambda: all(in_parallel(has_share, consumers)))


class Clients:
    """The clients of one cluster. Settings have their defaults; `_` in a name stands for a dot."""

    def __init__(self, bootstrap, directory):
        self.bootstrap, self.directory = bootstrap, directory
        self.drivers, self.lock, self.numbers = {}, threading.Lock(), itertools.count()
        # A download in the middle of a scenario would let its transactions expire.
        self.commands = {it: driver_command(it) for it in ALL}
        self.admin = self.create(JAVA_3, "admin", {})

    def create(self, client, kind, settings):
        with self.lock:
            if client not in self.drivers:
                self.drivers[client] = Driver(
                    self.commands[client], self.directory / f"{client}.log"
                )
        handle = Handle(self.drivers[client], f"{client}-{kind}-{next(self.numbers)}")
        settings = {"bootstrap_servers": self.bootstrap, "client_id": handle.name} | settings
        handle.call(kind, *(f"{key.replace('_', '.')}={value}" for key, value in settings.items()))
        return handle

    def producer(self, client, **settings):
        return self.create(client, "producer", settings)

    def consumer(self, client, topic, group, **settings):
        required = {
            "group_id": group,
            "auto_offset_reset": "earliest",
            "enable_auto_commit": "false",
            "isolation_level": "read_committed",
        }
        consumer = self.create(client, "consumer", required | settings)
        consumer.subscribe(topic)
        return consumer

    def read_committed(self, client, topic):
        """All committed values, sorted. Appends a sentinel to each partition to find its end."""
        partitions = len(self.admin.leaders(topic))
        producer = self.producer(JAVA_3)
        producer.send(topic, *(f"{partition}:end" for partition in range(partitions)))
        producer.close()
        consumer, values = self.consumer(client, topic, f"check-{topic}"), []

        def is_at_end():
            values.extend(record.value for record in consumer.poll())
            return values.count("end") == partitions

        wait_until(f"the end of {topic}", is_at_end)
        consumer.close()
        return sorted(value for value in values if value != "end")

    def close(self):
        for driver in self.drivers.values():
            driver.process.kill()


class Feeder(Loop):
    """Writes the numbers from 0 to the topic's partitions in turn."""

    def __init__(self, clients, topic, partitions):
        # It is not under test, and the short timeout keeps input coming during a freeze.
        producer = clients.producer(JAVA_3, request_timeout_ms=3_000)
        self.count = 0

        def step():
            producer.send(topic, f"{self.count % partitions}:{self.count}")
            self.count += 1

        super().__init__(step, interval=0.25)
