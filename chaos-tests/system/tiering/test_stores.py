"""Real S3 servers: their limits, their settings, and restores from them."""

import os
from contextlib import closing

import boto3
import pytest
from confluent_kafka import Consumer, TopicPartition

from system.harness.cluster import Cluster
from system.harness.garage import Garage
from system.harness.minio import USER, Minio
from system.harness.proxy import Proxy
from system.harness.s3 import PREFIX
from system.harness.wait import TIMEOUT, paced, wait_until
from system.mirror.clients import Client

pytestmark = pytest.mark.tiering

TOPIC, RECORD_BYTES = "events", 20_000


def started(stack, store):
    stack.enter_context(closing(store)).start()
    return store


def start_node(stack, directory, env, **options):
    cluster = Cluster(directory, 1, {"log_retention_check_ms": 200} | options)
    cluster.nodes[1].env = env
    return stack.enter_context(cluster)


def fill(cluster, partitions, records):
    """Writes a backlog, and then turns tiering on."""
    client = Client(cluster.kafka)
    client.create_topic(TOPIC, partitions)
    producer = client.producer()
    for number in range(records):
        producer.produce(TOPIC, os.urandom(RECORD_BYTES), partition=number % partitions)
    assert producer.flush(TIMEOUT) == 0
    options = ["--config=remote.storage.enable=true", "--config=local.retention.ms=1"]
    cluster.cli("topic", "alter", TOPIC, *options)
    return client


def status(cluster):
    return cluster.cli.json("bucket", "status")["topics"][0]


def offload(cluster):
    cluster.cli("bucket", "flush", "--timeout=150s")
    wait_until("the local bytes", lambda: status(cluster)["local_bytes"], 0)


def assert_restores(stack, directory, cluster, **options):
    expected = Client(cluster.kafka).read(TOPIC)
    cluster.nodes[1].stop()
    new = start_node(stack, directory, cluster.nodes[1].env, **options)
    assert new.cli.json("bucket", "restore", "--force")["not_restored"] == []
    assert Client(new.kafka).read(TOPIC) == expected
    return new


@pytest.fixture
def proxied(stack, tmp_path):
    garage = started(stack, Garage(tmp_path / "store"))
    proxy = Proxy(garage.port)
    return start_node(stack, tmp_path / "ottla", garage.node_environment(proxy.port)), proxy


@pytest.mark.parametrize("server", [Minio, Garage])
def test_options_win_over_the_environment(server, stack, tmp_path):
    store = started(stack, server(tmp_path / "store"))
    env, decoy, keys = store.node_environment(), Proxy(store.port), tmp_path / "keys"
    keys.write_text(f"{env['AWS_ACCESS_KEY_ID']}:{store.secret}")
    env |= {"AWS_SECRET_ACCESS_KEY": "wrong", "AWS_SESSION_TOKEN": "wrong"}
    env |= {"AWS_ENDPOINT_URL_S3": f"http://127.0.0.1:{decoy.port}"}
    env |= {"OTTLA_REMOTE_STORAGE_CREDENTIALS": str(keys)}
    cluster = start_node(stack, tmp_path / "old", env)
    fill(cluster, 3, 30)
    assert_restores(stack, tmp_path / "new", cluster)
    assert decoy.peak_connections == 0


@pytest.mark.parametrize("is_locked", [False, True])
def test_a_versioned_bucket_keeps_what_is_deleted(is_locked, stack, tmp_path):
    minio = started(stack, Minio(tmp_path / "store"))
    env = minio.node_environment() | {"OTTLA_REMOTE_STORAGE_URL": f"s3://kept/{PREFIX}"}
    endpoint, session = env["OTTLA_REMOTE_STORAGE_ENDPOINT"], boto3.Session(USER, minio.secret)
    s3 = session.client("s3", "us-east-1", endpoint_url=endpoint, verify=str(minio.certificate))
    s3.create_bucket(Bucket="kept", ObjectLockEnabledForBucket=is_locked)
    s3.put_bucket_versioning(Bucket="kept", VersioningConfiguration={"Status": "Enabled"})
    if is_locked:
        rule = {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": 1}}
        lock = {"ObjectLockEnabled": "Enabled", "Rule": rule}
        s3.put_object_lock_configuration(Bucket="kept", ObjectLockConfiguration=lock)
    options = {"remote_storage_checksums": is_locked, "remote_storage_bulk_delete": is_locked}
    options |= {"remote_upload_interval_ms": 500, "remote_delete_delay_ms": 2000}
    cluster = start_node(stack, tmp_path / "old", env, **options)
    fill(cluster, 1, 10)
    offload(cluster)

    topics = {"Bucket": "kept", "Prefix": f"{PREFIX}/topics/"}
    lost = {"Bucket": "kept", "Key": s3.list_objects_v2(**topics)["Contents"][-1]["Key"]}
    marker = s3.delete_object(**lost)["VersionId"]
    cluster.cli("bucket", "verify", status=1)
    s3.delete_object(**lost, VersionId=marker)
    new = assert_restores(stack, tmp_path / "new", cluster, **options)
    new.cli("topic", "delete", TOPIC, "--now")
    wait_until("the current objects", lambda: s3.list_objects_v2(**topics)["KeyCount"], 0)
    assert s3.list_object_versions(**topics)["Versions"]


def test_a_backlog_is_uploaded_at_200_kb_per_second(proxied):
    cluster, proxy = proxied
    proxy.request_bytes_per_second = 200_000
    fill(cluster, 4, 7_000)
    wait_until("20 MB on the link", lambda: proxy.request_bytes > 20e6)
    stored = status(cluster)["remote_bytes"]
    print(f"sent {proxy.request_bytes} bytes, stored {stored}")
    assert stored > 12e6


def test_a_slow_consumer_downloads_little_more_than_it_reads(proxied):
    cluster, proxy = proxied
    client = fill(cluster, 4, 8_000)
    offload(cluster)
    before, records = proxy.response_bytes, 2_200
    settings = {"group.id": "slow", "queued.max.messages.kbytes": 1_000}
    with closing(Consumer(client.settings | settings)) as consumer:
        consumer.assign([TopicPartition(TOPIC, index, 0) for index in range(4)])
        for _ in paced(range(records), 18):
            assert len(consumer.poll(TIMEOUT).value()) == RECORD_BYTES
    ratio = (proxy.response_bytes - before) / (records * RECORD_BYTES)
    print(f"downloaded {ratio:.2f} times what was read")
    assert 1 <= ratio <= 1.3


def test_many_partitions_share_few_connections(proxied):
    cluster, proxy = proxied
    client = fill(cluster, 1_000, 1_000)
    offload(cluster)
    proxy.delay = 0.05
    assert len(client.read(TOPIC)) == 1_000
    print(f"at most {proxy.peak_connections} connections")
    assert proxy.peak_connections <= 2 * 32 + 8


def test_a_flush_may_take_longer_than_the_default_timeout(proxied):
    cluster, proxy = proxied
    proxy.request_bytes_per_second = 200_000
    fill(cluster, 1, 350)  # 35 s on this link.
    offload(cluster)
