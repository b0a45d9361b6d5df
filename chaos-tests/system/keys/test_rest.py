"""The REST routes for keys."""

from concurrent.futures import ThreadPoolExecutor
from urllib.error import HTTPError
from urllib.parse import quote
from urllib.request import Request, urlopen

import ottla
import pytest

from .rest import RestClient
from .topics import PARTITIONS, create_indexed

pytestmark = pytest.mark.sdk

VALUE = {"value": "1"}


@pytest.fixture(params=["leader", "followers"])
def rest(request, dev, client, topic):
    """Uses the nodes that have this role for the key `a`."""
    partitions = client.describe_topic(topic).topic.partitions
    leader = partitions[ottla.partition_for_key(b"a", PARTITIONS)].leader_id
    on_leader = request.param == "leader"
    return RestClient(
        [it.rest for id, it in dev.nodes.items() if (id == leader) == on_leader], topic
    )


def failure(response):
    return response.status, response.body["error"]["reason"]


def conflicting_version(response):
    assert failure(response) == (412, "CONDITION_FAILED")
    assert not response.body["error"]["indefinite"]
    return response.body["error"]["current_version"]


@pytest.mark.quick
def test_a_write_needs_the_current_etag(rest):
    missing = rest("GET", "a")
    assert (failure(missing), missing.etag) == ((404, "UNKNOWN_KEY"), None)
    assert conflicting_version(rest("PUT", "a", VALUE, if_match='"0"')) is None
    first = rest(
        "PUT", "a", {"json": [1], "headers": {"h": "v"}, "timestamp": 7}, if_none_match="*"
    )
    fields = {"key": "a", "value": "[1]", "headers": [{"name": "h", "value": "v"}], "timestamp": 7}
    assert rest("GET", "a") == (200, first.etag, first.body | fields | {"topic": rest.topic})
    assert conflicting_version(rest("PUT", "a", VALUE, if_none_match="*")) == 0
    assert rest("PUT", "a", VALUE, if_match=first.etag).body["offset"] == 1
    assert conflicting_version(rest("PUT", "a", VALUE, if_match=first.etag)) == 1
    assert rest("PUT", "a", VALUE, if_match='"1"').body["offset"] == 2


def test_only_one_concurrent_create_succeeds(rest):
    with ThreadPoolExecutor(8) as pool:
        statuses = pool.map(lambda _: rest("PUT", "a", VALUE, if_none_match="*").status, range(8))
        assert sorted(statuses) == [200] + [412] * 7


def test_a_cached_record_is_revalidated(rest):
    old, new = (rest("PUT", "a", VALUE).etag for _ in range(2))
    for tags in new, f"W/{new}", f"{old}, {new}", "*":
        assert rest("GET", "a", if_none_match=tags) == (304, new, None)
    assert rest("GET", "a", if_none_match=old).status == 200


def test_a_deleted_key_is_created_at_the_version_of_its_tombstone(rest):
    created = rest("PUT", "a", VALUE)
    assert conflicting_version(rest("DELETE", "a", if_match='"5"')) == 0
    deleted = rest("DELETE", "a", if_match=created.etag)
    found = rest("GET", "a", if_none_match=deleted.etag)
    assert (failure(found), found.etag) == ((404, "UNKNOWN_KEY"), deleted.etag)
    assert conflicting_version(rest("PUT", "a", VALUE, if_none_match="*")) == 1
    assert rest("PUT", "a", {"value": ""}, if_match=found.etag).status == 200
    assert rest("GET", "a").body["value"] == ""
    assert [it["value"] for it in rest("GET", "a/history").body["records"]] == ["1", None, ""]


def test_an_etag_does_not_match_in_a_recreated_topic(rest, client, topic):
    old = rest("PUT", "a", VALUE).etag
    client.delete_topic(topic)
    create_indexed(client, name=topic)
    assert client.send(topic, "new", key="a").offset == 0
    assert conflicting_version(rest("PUT", "a", VALUE, if_match=old)) == 0
    assert rest("GET", "a", if_none_match=old).status == 200


@pytest.mark.quick
def test_a_retry_returns_its_first_result(rest):
    writes = [
        lambda: rest("PUT", "a", VALUE, if_none_match="*", idempotency_key="create"),
        lambda: rest("PUT", "a", VALUE, if_match='"0"', idempotency_key="change"),
        lambda: rest("DELETE", "a", if_match='"1"', idempotency_key="delete"),
    ]
    results = []
    for offset, write in enumerate(writes):
        results.append(write())
        assert results[-1].body["offset"] == offset
        assert [retry() for retry in writes[: offset + 1]] == results
    assert conflicting_version(rest("PUT", "a", VALUE, if_match='"0"', idempotency_key="new")) == 2
    assert rest("PUT", "a", {"value": "2"}, if_match='"0"', idempotency_key="change").status == 422


def test_compaction_makes_the_conflict_of_a_retry_indefinite(dev, client):
    client.create_topic("compacted", config={"key.index": True, "cleanup.policy": "compact"})
    rest = RestClient([dev.nodes[1].rest], "compacted")
    rest("PUT", "a", VALUE)
    response = rest("PUT", "a", VALUE, if_none_match="*", idempotency_key="earlier")
    assert (response.status, response.body["error"]["indefinite"]) == (412, True)


def test_deleted_records_make_the_conflict_of_a_retry_indefinite(dev, rest, topic):
    partition = rest("PUT", "a", VALUE, if_none_match="*", idempotency_key="id").body["partition"]
    rest("PUT", "a", VALUE)
    dev.cli("topic", "delete-records", topic, "--partition", partition, "--before=1")
    assert [rest("GET", f"a/history?from={it}").body["complete"] for it in (0, 1)] == [False, True]
    response = rest("PUT", "a", VALUE, if_none_match="*", idempotency_key="id")
    assert (response.status, response.body["error"]["indefinite"]) == (412, True)


def test_history_is_paged(rest, client, topic):
    def pages(query):
        start = ""
        while True:
            page = rest("GET", f"a/history?{query}{start}").body
            assert page["version"] == 100
            yield [it["offset"] for it in page["records"]]
            if page["next"] is None:
                return
            start = f"&from={page['next']}"

    empty = {"version": None, "records": [], "next": None, "complete": True, "cleaned_offset": 0}
    assert rest("GET", "a/history") == (200, None, empty)
    client.keys(topic).append([ottla.ProducerRecord("", key="a")] * 101)
    offsets = list(range(101))
    assert list(pages("")) == [offsets[:100], [100]]
    assert list(pages("max=50&reverse=true")) == [offsets[:50:-1], offsets[50:0:-1], [0]]
    assert list(pages("max=5000")) == [offsets]
    assert list(pages(f"from={2**64 - 1}")) == [[]]
    assert list(pages(f"from={2**64 - 1}&reverse=true&max=200")) == [offsets[::-1]]


def test_a_key_is_any_bytes(rest, client, topic):
    for key in (b"a/b", b"a/history", b"history", b"a%2Fb", b"a+b c?#", "é".encode(), b"\xff\0"):
        path = quote(key, safe="+")
        assert rest("PUT", path, {"value": {"base64": "/w=="}}, if_none_match="*").status == 200
        assert client.keys(topic).get(key).value == b"\xff"
        assert rest("GET", f"{path}/history").body["records"] == [rest("GET", path).body]
    assert rest("GET", "%ff%00").body["key"] == {"base64": "/wA="}


def test_invalid_requests_write_nothing(rest, client, topic):
    invalid = 400, "INVALID_REQUEST"
    extras = {"key": "b"}, {"partition": 0}, {"json": 1}, {"version": 0}
    for body in (
        {},
        "text",
        {"value": None},
        {"value": {"base64": "!"}},
        *(VALUE | it for it in extras),
    ):
        assert failure(rest("PUT", "a", body)) == invalid, body
    for headers in (
        *({"if_match": it} for it in ("", "0", '"0', '"0" "1"')),
        {"if_none_match": "0"},
        {"if_unmodified_since": "Sat, 02 Jan 2027 00:00:00 GMT"},
        {"if_match": "*", "idempotency_key": "inexact"},
        {"idempotency_key": "unconditional"},
        *({"if_none_match": "*", "idempotency_key": it} for it in ("", "x" * 1025)),
    ):
        assert failure(rest("PUT", "a", VALUE, **headers)) == invalid, headers
    for query in "max=0", "max=x", "from=-1", "reverse", "reverse=1", "limit=1":
        assert failure(rest("GET", f"a/history?{query}")) == invalid, query
    assert failure(rest("DELETE", "a", VALUE)) == invalid
    assert rest("PUT", "a", VALUE, content_type="text/plain").status == 415
    assert failure(rest("PUT", "a", {"value": "x" * 2**21})) == (413, "RECORD_TOO_LARGE")
    assert not any(client.end_offsets(topic))


def test_the_topic_must_exist_and_have_an_index(dev, client):
    client.create_topic("unindexed")
    for topic, expected in (
        ("absent", (404, "UNKNOWN_TOPIC")),
        ("unindexed", (400, "INVALID_CONFIG")),
    ):
        rest = RestClient([it.rest for it in dev.nodes.values()], topic)
        for request in (("PUT", "a", VALUE), ("DELETE", "a"), ("GET", "a"), ("GET", "a/history")):
            assert failure(rest(*request)) == expected


@pytest.mark.quick
def test_several_records_are_appended_once_or_not_at_all(rest):
    def append(*records, **headers):
        return rest("POST", "a/history", {"records": list(records)}, if_none_match="*", **headers)

    first = append(VALUE, {"json": None}, idempotency_key="id")
    assert (first.body["offset"], first.etag) == (1, rest("GET", "a").etag)
    assert append(VALUE, {"json": None}, idempotency_key="id") == first
    for others in ([VALUE], [VALUE, VALUE], [VALUE, {"json": None, "headers": {"type": "b"}}]):
        assert append(*others, idempotency_key="id").status == 422
    assert conflicting_version(append(VALUE, VALUE)) == 1
    assert [append().status, append({}).status, append(VALUE | {"key": "b"}).status] == [400] * 3
    assert [it["value"] for it in rest("GET", "a/history").body["records"]] == ["1", "null"]


@pytest.mark.quick
def test_conditions_follow_rfc_9110(rest):
    assert conflicting_version(rest("PUT", "a", VALUE, if_match="*")) is None
    old = rest("PUT", "a", VALUE).etag
    for tags in '"abc"', '"0@x"', '"a,b", "1"', f"W/{old}":
        assert conflicting_version(rest("PUT", "a", VALUE, if_match=tags)) == 0
    assert conflicting_version(rest("PUT", "a", VALUE, if_none_match=old)) == 0
    assert rest("GET", "a/history", if_none_match=old).status == 304
    for tags in f'"7", {old}', "*":
        assert rest("PUT", "a", VALUE, if_match=tags).status == 200
    assert [rest("GET", it, if_match=old).status for it in ("a", "a/history")] == [412, 412]
    assert [rest("DELETE", "a", if_match="*").status for _ in range(2)] == [200, 412]
    creates = [rest("PUT", "a?recreate=true", VALUE, if_none_match="*") for _ in range(2)]
    assert [it.status for it in creates] == [200, 412]
    assert rest("GET", "a?version=0").status == 400
    assert rest("GET", "YQ?encoding=base64url") == rest("GET", "a")


@pytest.mark.quick
def test_a_plain_write_rejects_a_condition(dev, client, topic):
    url = f"http://{dev.nodes[1].rest}/v1/topics/{topic}/records"
    headers = {"content-type": "application/json", "if-match": '"999"'}
    with pytest.raises(HTTPError, match="400"):
        urlopen(Request(url, b'{"records": [{"key": "a"}]}', headers))
    assert not any(client.end_offsets(topic))
