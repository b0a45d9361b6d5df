"""The pages of the built-in schema registry."""

import json

import pytest
from confluent_kafka.schema_registry import (
    Schema,
    SchemaReference,
    SchemaRegistryClient,
)

from system.harness.dev import DevCluster

from .browser import Browser
from .pages import MARKUP, at, open_as, origin

pytestmark = pytest.mark.console


@pytest.fixture
def registry(secured: DevCluster) -> SchemaRegistryClient:
    return SchemaRegistryClient(
        {
            "url": origin(secured, secured.nodes[2].rest),
            "basic.auth.user.info": f"admin:{secured.password}",
            "ssl.ca.location": str(secured.ca),
        }
    )


def order(*names: str) -> Schema:
    fields = [{"name": name, "type": "string", "default": ""} for name in names]
    return Schema(json.dumps({"type": "record", "name": "Order", "doc": MARKUP, "fields": fields}))


def changes(browser: Browser) -> list[str]:
    lines = browser.driver.find_elements("css selector", "ins, del")
    return [" ".join(line.text.split()) for line in lines]


def test_compares_versions_and_decodes_records(
    browser: Browser, secured: DevCluster, registry: SchemaRegistryClient
) -> None:
    secured.cli("topic", "create", "a.orders")
    open_as(browser, secured, "tenant", "topics/a.orders/schemas")
    browser.see("no subject a.orders-value", "no subject a.orders-key")

    ids = [
        registry.register_schema("a.orders-value", order(first, *"abcdef", last))
        for first, last in [("sku", "note"), ("item", "note"), ("item", "remark")]
    ]
    registry.set_compatibility("a.orders-value", "FULL")
    registry.register_schema("a.orders-key", Schema('{"type": "integer"}', "JSON"))
    browser.driver.refresh()
    browser.see(f"Schema id\n{ids[2]}", "Avro", "FULL", MARKUP, "JSON Schema", "BACKWARD")
    browser.choose("Compare with", "1")
    browser.see(f"from version 1 (id {ids[0]}) to version 3", "unchanged lines", MARKUP)
    first = ['- "name": "sku",', '+ "name": "item",']
    assert changes(browser) == [*first, '- "name": "note",', '+ "name": "remark",']
    browser.check("schemas")
    browser.choose("Version", "2")
    browser.see(f"Schema id\n{ids[1]}")
    assert changes(browser) == first
    browser.choose("Version", "1")
    browser.see("No differences")

    value = dict.fromkeys(["item", *"abcdef", "remark"], "lamp")
    secured.cli("produce", "a.orders", "--encode=value", stdin=json.dumps(value))
    browser.press("Records")
    browser.see('"lamp"')


def test_follows_references_and_hides_foreign_subjects(
    browser: Browser, secured: DevCluster, registry: SchemaRegistryClient
) -> None:
    subject = f"shop/{MARKUP}?#%.proto"
    invoice = 'syntax = "proto3"; import "money.proto"; message Invoice { Money total = 1; }'
    for version, field in enumerate(["int64 cents = 1;", "string currency = 2;"], 1):
        money = f'syntax = "proto3"; message Money {{ {field} }}'
        registry.register_schema(subject, Schema(money, "PROTOBUF"))
        references = [SchemaReference("money.proto", subject, version)]
        registry.register_schema("a.invoices-value", Schema(invoice, "PROTOBUF", references))

    open_as(browser, secured, "admin", "topics")
    browser.press("Schemas")
    browser.see(subject)
    browser.check("subjects")
    browser.press("a.invoices-value")
    browser.choose("Version", "1")
    browser.choose("Compare with", "2")
    browser.see("Protobuf", "from version 2")
    assert changes(browser) == ['- "version": 2', '+ "version": 1']
    browser.check("subject")
    browser.press(subject)
    browser.see("int64 cents = 1;")

    registry.register_schema("foreign-value", order("secret"))
    open_as(browser, secured, "tenant", "schemas")
    browser.see("a.invoices-value")
    assert "foreign-value" not in browser.column(1)
    browser.open(at(secured, "schemas/foreign-value"))
    browser.see("ACCESS_DENIED")
