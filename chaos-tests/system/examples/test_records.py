"""The Python examples that produce and consume records."""

import pytest

from system.harness.process import stop

pytestmark = pytest.mark.sdk


def test_a_group_resumes_where_it_stopped(test):
    test.client.create_topic("accounts", partitions=1)
    test.run("producer.py", "accounts", stdin="alice:20:00\r\nno key\n")
    first = test.start("consumer.py", "--group=audit", "accounts")
    assert first.take(2) == ["b'alice' b'20:00'", "None b'no key'"]
    stop(first)
    assert first.returncode == 0
    test.run("producer.py", "accounts", stdin="alice:-12\nbob:12\n")
    second = test.start("consumer.py", "--group=audit", "accounts")
    assert second.take(2) == ["b'alice' b'-12'", "b'bob' b'12'"]
