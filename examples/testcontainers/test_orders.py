import pytest
from confluent_kafka import Consumer, Producer
from testcontainers.core.container import DockerContainer
from testcontainers.core.wait_strategies import LogMessageWaitStrategy


@pytest.fixture
def bootstrap():
    container = DockerContainer("ottla:0.6.0").with_exposed_ports(9092)
    container.with_command("dev --nodes 1 --listen 0.0.0.0 --port-map-file /tmp/ports")
    with container:
        port = container.get_exposed_port(9092)
        container.copy_into_container(f"{port}:9092".encode(), "/tmp/ports")
        LogMessageWaitStrategy("(?m)^ready").wait_until_ready(container)
        yield f"127.0.0.1:{port}"


def test_an_order_is_read_back(bootstrap):
    config = {"bootstrap.servers": bootstrap}
    producer = Producer(config)
    producer.produce("orders", b"first")
    assert producer.flush(30) == 0

    with Consumer(config | {"group.id": "test", "auto.offset.reset": "earliest"}) as consumer:
        consumer.subscribe(["orders"])
        assert consumer.poll(30).value() == b"first"
