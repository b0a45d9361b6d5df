"""The Python client as a guest: signals, child processes, proxies, tokens and other libraries."""

import asyncio
import signal
import sys
import textwrap

import ottla
import pytest

from system.harness.http import HttpServer
from system.harness.ports import reserve_ports
from system.harness.process import LineProcess, run
from system.harness.wait import wait_until
from system.kafka.provider import Provider, token
from system.kafka.test_logins import SecuredNode

from .test_python_packages import SOURCES, install

pytestmark = pytest.mark.sdk

LIBRARIES = [
    "freezegun==1.5.5",
    "gevent==26.9.0",
    "opentelemetry-instrumentation-grpc==0.67b2",
    "opentelemetry-sdk==1.46.2",
    "sentry-sdk==3.1.0",
]


@pytest.fixture
def script(node, topic, tmp_path):
    def execute(code, python=None, env=None, check=True):
        path = tmp_path / "program.py"
        header = f"import multiprocessing, os, signal, threading, ottla\nTOPIC = {topic!r}\n"
        path.write_text(header + textwrap.dedent(code))
        env = node.env | (env or {}) | ({} if python else SOURCES)
        return run(python or sys.executable, path, env=env, check=check)

    return execute


@pytest.fixture(scope="module")
def with_libraries(tmp_path_factory):
    return install("python", tmp_path_factory.mktemp("libraries"), LIBRARIES)


@pytest.mark.quick
def test_a_signal_handler_can_flush_at_any_moment(script, client, topic):
    done = script("""
        client, flushes, sent = ottla.Client(), [], 0
        producer, consumer = client.producer(), client.consumer(TOPIC)
        def flush(*_):
            flushes.append(producer.flush())
            signal.setitimer(signal.ITIMER_REAL, 0.001 * (len(flushes) < 100))
        signal.signal(signal.SIGALRM, flush)
        flush()
        while len(flushes) < 100:
            producer.send(TOPIC, "")
            consumer.poll(0)
            sent += 1
        print(sent)
    """)
    assert client.end_offsets(topic) == [int(done.stdout)]


@pytest.mark.quick
def test_sigterm_flushes_and_still_terminates(script, client, topic):
    code = "ottla.Client().producer(linger=60).send(TOPIC, ''); signal.raise_signal(signal.SIGTERM)"
    assert script(code, check=False).returncode == -signal.SIGTERM
    assert client.end_offsets(topic) == [1]


@pytest.mark.parametrize("method", ["fork", "forkserver", "spawn"])
def test_a_child_writes_its_records_at_exit(script, client, topic, method):
    script(f"""
        def send():
            ottla.Client().producer(linger=60).send(TOPIC, "")
        if __name__ == "__main__":
            multiprocessing.get_context("{method}").Process(target=send).start()
    """)
    assert client.end_offsets(topic) == [1]


def test_a_worker_shares_signals_with_its_host_but_not_with_children(script, with_libraries):
    done = script(
        """
        def host(*_):
            print("host")
        def child():
            assert signal.getsignal(signal.SIGTERM) is host
            ottla.Client().send(TOPIC + "-copy", "")
        def handle(_):
            process = multiprocessing.get_context("fork").Process(target=child)
            process.start(), process.join()
            print(process.exitcode)
            os.kill(os.getpid(), signal.SIGTERM)
        signal.signal(signal.SIGTERM, host)
        with ottla.Client() as client:
            client.create_topic(TOPIC + "-copy")
            client.send(TOPIC, "")
            client.worker(TOPIC).run(handle)
    """,
        with_libraries,
    )
    assert done.stdout.split() == ["0", "host"]


def test_processes_survive_hung_and_crashing_handlers(script, client, topic):
    client.configure_queue(topic, topic, max_deliveries=1)
    client.create_topic(f"{topic}-dead", partitions=1, exist_ok=True)
    for text in "hang", "crash", "fail", "last":
        client.send(topic, text)
    script("""
        def handle(job):
            match job.text():
                # If the grandchild survived, it would keep the script's output open.
                case "hang": os.system("timeout --foreground 300 tail -f /dev/null")
                case "crash": os._exit(3)
                case "fail": raise KeyError(threading.Lock())
            for process in os.getpid(), os.getppid():
                os.kill(process, signal.SIGTERM)
            raise ottla.Reject("finished")
        if __name__ == "__main__":
            ottla.Client().worker(TOPIC).run(handle, processes=True, time_limit=3)
    """)
    causes = {"hang": b"time limit", "crash": b"code 3", "fail": b"KeyError", "last": b"finished"}
    dead = iter(client.consumer(f"{topic}-dead"))
    while causes:
        letter = next(dead)
        assert causes.pop(letter.text()) in letter.header("ottla-failure-cause")


def test_a_silent_worker_keeps_its_lease(node, client, topic, stack):
    client.send(topic, "")
    code = f"import ottla; j = ottla.Client().worker('{topic}', lease=300).take(); print(); input(); j.accept()"
    worker = LineProcess([sys.executable, "-uc", code], env=SOURCES | node.env)
    stack.callback(worker.kill)
    worker.next()
    worker.send_signal(signal.SIGSTOP)
    wait_until("the disconnection", lambda: len(client.describe_queue(topic).workers), 0)
    assert client.worker(topic).take(1) is None
    worker.send_signal(signal.SIGCONT)
    worker.send([""])
    assert worker.finish() == 0


@pytest.mark.quick
def test_a_proxy_is_used_only_on_request(script):
    env = {"https_proxy": f"http://127.0.0.1:{reserve_ports(1)[0]}"}
    script("ottla.Client().send(TOPIC, '')", env=env)
    failed = script("ottla.Client(use_proxy=True, timeout=1).list_topics()", env=env, check=False)
    assert "DeadlineExceededError" in failed.stderr


def test_a_late_token_is_requested_again(tmp_path, stack):
    node = stack.enter_context(SecuredNode(tmp_path, stack.enter_context(HttpServer(Provider))))
    node.cli("topic", "create", "own")
    node.cli("acl", "add", "shop", "read,write", "--topic=own")
    node.cli("acl", "add", "shop", "read", "--group=own")
    expired, valid, stale = token("shop", -1), token("shop"), []

    async def main():
        async def fetch_token():
            assert asyncio.get_running_loop() is loop
            return stale.pop() if stale else valid

        loop, login = asyncio.get_running_loop(), ottla.Credentials(ca=node.ca, token=fetch_token)
        async with ottla.AsyncClient(node.bootstrap, credentials=login) as client:
            consumer, worker = client.consumer("own", group="own"), client.worker("own")
            for call in (lambda: client.send("own", "")), consumer.poll, worker.take:
                stale.extend([expired] * 5)
                assert await call()

    asyncio.run(main())
    login = ottla.Credentials(ca=node.ca, token=lambda: expired)
    with (
        ottla.Client(node.bootstrap, credentials=login, timeout=3) as client,
        pytest.raises(ottla.AuthenticationError, match="expired"),
    ):
        client.list_topics()


def test_gevent_is_rejected_immediately(script, with_libraries):
    code = "from gevent import monkey; monkey.patch_all(); ottla.Client().send(TOPIC, '')"
    assert "needs real threads" in script(code, with_libraries, check=False).stderr


@pytest.mark.parametrize(
    "setup",
    [
        "import sentry_sdk, sentry_sdk.integrations.grpc as g; sentry_sdk.init(integrations=[g.GRPCIntegration()])",
        "import opentelemetry.instrumentation.grpc as g; g.GrpcInstrumentorClient().instrument()",
        "import freezegun; freezegun.freeze_time('2020-01-01').start()",
    ],
    ids=["sentry", "opentelemetry", "freezegun"],
)
def test_a_library_that_patches_the_process(script, with_libraries, client, topic, setup):
    client.alter_topic(topic, {"retention.ms": -1})
    done = script(
        f"""
        {setup}
        with ottla.Client() as client:
            consumer, worker = client.consumer(TOPIC, group=TOPIC), client.worker(TOPIC)
            for text in "ab":
                client.producer().send(TOPIC, text).result(60)
                print(consumer.poll(60)[0].text(), worker.take(60).text())
    """,
        with_libraries,
    )
    assert done.stdout.split() == list("aabb")


def test_a_trace_continues_in_handlers(script, with_libraries):
    done = script(
        """
        from opentelemetry import trace
        from opentelemetry.sdk.trace import TracerProvider
        trace.set_tracer_provider(TracerProvider())
        client = ottla.Client()
        with trace.get_tracer("shop").start_as_current_span("request") as request:
            client.send(TOPIC, "")
        def check():
            print(trace.get_current_span().parent.span_id == request.context.span_id)
        with client.consumer(TOPIC).poll()[0].span():
            check()
        worker = client.worker(TOPIC)
        worker.run(lambda _: (worker.stop(), check()))
    """,
        with_libraries,
    )
    assert done.stdout.split() == ["True", "True"]
