"""Evaluates random SNS filter policies with moto's matcher and with filtered fetches.

The generator leaves out what moto cannot evaluate as SNS documents it. Each exclusion has a comment
with the reason. It also leaves out two cases in which both moto and Ottla differ from SNS, whose
`exists: true` needs a value that is neither null nor empty, and whose `exists: false` needs a
message with at least one field.
"""

import json
from random import Random
from typing import Any

import pytest
from moto.sns.utils import FilterPolicyMatcher
from ottla.v1.types_pb2 import RecordFilter

from .subject import Ottla, Tally, record

pytestmark = pytest.mark.clients

Json = dict[str, Any]

POLICIES = 500
MESSAGES = 200

# None is a JSON string, array or object: moto would parse it, and look for the rule inside.
STRINGS = ["eu", "EU", "eu-west", "Eu-West", "us-west", "west", "été", "ÉTÉ", 'a"b', "5", "true"]
AFFIXES = ["eu", "e", "E", "eu-", "west", "-West", "t", "é", "eu-west-1"]

# SNS supports five decimal places, and magnitudes up to 10^9.
NUMBERS = [-1_000_000_000, -5, -0.5, 0, 1, 1.00001, 2.5, 5, 5.0, 100, 1_000_000_000]

# Each field has one type. Headers have no types in Ottla, so "5" would match the number 5. In
# values, moto raises an exception if an operator meets another type.
HEADER_FIELDS: Json = {
    "region": "string",
    "Region": "string",
    "price": "number",
    "a.b": "number",
    "tags": "strings",
    "sizes": "numbers",
}
VALUE_FIELDS: Json = {
    **HEADER_FIELDS,
    "paid": "boolean",
    "id": "string or number",
    "customer": {"tier": "string", "age": "number", "address": {"city": "string"}},
    "items": [{"name": "string", "count": "number"}],
}


def random_value(random: Random, kind: Any) -> Any:
    """Never null: moto has no rule for null, and its operators raise exceptions on it."""
    if isinstance(kind, dict):
        names = [name for name in kind if random.random() < 0.8]
        return {name: random_value(random, kind[name]) for name in random.sample(names, len(names))}
    if isinstance(kind, list):
        return [random_value(random, kind[0]) for _ in range(random.randint(0, 3))]
    if kind in ("strings", "numbers"):
        # Not empty: moto says that an empty array exists, but SNS needs a non-empty value.
        return [random_value(random, kind[:-1]) for _ in range(random.randint(1, 3))]
    choices: dict[str, list[Any]] = {
        "string": STRINGS,
        "number": NUMBERS,
        "boolean": [True, False],
        "string or number": ["5", 5, "1", 1],
    }
    return random.choice(choices[kind])


def string_rule(random: Random) -> Any:
    text, affix = random.choice(STRINGS), random.choice(AFFIXES)
    rules = [
        text,
        {"prefix": affix},
        {"suffix": affix},
        # Lowercase: moto lowercases only the message's value.
        {"equals-ignore-case": text.lower()},
        # Of the operators inside `anything-but`, moto implements only `prefix`.
        {"anything-but": random.choice([text, random.sample(STRINGS, 4), {"prefix": affix}])},
    ]
    return random.choice(rules)


def number_rule(random: Random) -> Any:
    low, high = sorted(random.sample(sorted(set(NUMBERS)), 2))
    rules = [
        random.choice(NUMBERS),
        {"numeric": [random.choice(["=", "<", "<=", ">", ">="]), random.choice(NUMBERS)]},
        {"numeric": [random.choice([">", ">="]), low, random.choice(["<", "<="]), high]},
        # A list: moto raises an exception on a single number.
        {"anything-but": random.sample(NUMBERS, random.randint(1, 4))},
    ]
    return random.choice(rules)


def random_rules(random: Random, kind: str, allows_absence: bool) -> list[Any]:
    count = random.randint(1, 3)
    if random.random() < 0.1:
        return [{"exists": random.random() < 0.5 or not allows_absence}]
    if kind == "string":
        rules = [string_rule(random) for _ in range(count)]
    elif kind == "number":
        rules = [number_rule(random) for _ in range(count)]
    elif kind in ("strings", "numbers"):
        # Exact values only. SNS applies an operator to each element of an array, but moto applies
        # it to the array, or requires all elements to satisfy `anything-but`.
        rules = random_value(random, kind)
    else:
        # One rule: moto gives up at a number rule if the value is a string.
        rules = [random_value(random, kind)]
    # First: if the field is absent, moto gives up at the first rule that needs a value.
    return [{"exists": False}] * (allows_absence and random.random() < 0.15) + rules


def random_conditions(random: Random, fields: Json, count: int, is_root: bool = True) -> Json:
    policy: Json = {}
    for name in random.sample(list(fields), min(count, len(fields))):
        kind = fields[name]
        if isinstance(kind, dict):
            policy[name] = random_conditions(random, kind, random.randint(1, 2), is_root=False)
        elif isinstance(kind, list):
            # One field: moto lets different elements of an array satisfy different fields.
            policy[name] = random_conditions(random, kind[0], 1, is_root=False)
        else:
            # moto fails a policy whose parent object is absent, even for `exists: false`.
            policy[name] = random_rules(random, kind, allows_absence=is_root)
    return policy


def random_policy(random: Random, fields: Json, depth: int = 0) -> Json:
    has_or = depth < 2 and random.random() < 0.3
    policy = random_conditions(random, fields, random.choice([0, 1] if has_or else [1, 1, 2, 3]))
    if has_or:
        policy["$or"] = [
            random_policy(random, fields, depth + 1) for _ in range(random.randint(2, 3))
        ]
    return policy


def random_message(random: Random, fields: Json) -> Json:
    return {**random_value(random, fields), "other": "x"}


def matches_value(policy: Json, value: str) -> bool:
    """moto implements `$or` only for attributes, so it evaluates each alternative separately."""
    rest = {name: rules for name, rules in policy.items() if name != "$or"}
    return bool(FilterPolicyMatcher(rest, "MessageBody").matches(None, value)) and (
        "$or" not in policy or any(matches_value(one, value) for one in policy["$or"])
    )


def attribute(value: Any) -> dict[str, str]:
    if isinstance(value, str):
        return {"Type": "String", "Value": value}
    kind = "String.Array" if isinstance(value, list) else "Number"
    return {"Type": kind, "Value": json.dumps(value)}


def test_header_policies_match_moto(ottla: Ottla, random: Random) -> None:
    messages = [random_message(random, HEADER_FIELDS) for _ in range(MESSAGES)]
    attributes = [{name: attribute(value) for name, value in one.items()} for one in messages]
    headers = [{name: value["Value"] for name, value in one.items()} for one in attributes]
    ottla.create_topic("headers")
    ottla.produce("headers", [record(one) for one in headers])
    tally = Tally()
    for _ in range(POLICIES):
        policy = random_policy(random, HEADER_FIELDS)
        matcher, text = FilterPolicyMatcher(policy, "MessageAttributes"), json.dumps(policy)
        expected = [index for index, one in enumerate(attributes) if matcher.matches(one, "")]
        actual = ottla.fetch("headers", RecordFilter(headers=text), MESSAGES)
        tally.add(text, messages, expected, actual)
    tally.check()


def test_value_policies_match_moto(ottla: Ottla, random: Random) -> None:
    values = ["", "not JSON", '{"region": "eu"', '{"region": "eu"} trailing', "5"]
    while len(values) < MESSAGES:
        message = random_message(random, VALUE_FIELDS)
        indent, escapes = random.choice([None, 1]), random.random() < 0.5
        values.append(json.dumps(message, indent=indent, ensure_ascii=escapes))
    ottla.create_topic("values")
    ottla.produce("values", [record({}, value=value) for value in values])
    tally = Tally()
    for _ in range(POLICIES):
        policy = random_policy(random, VALUE_FIELDS)
        text = json.dumps(policy, ensure_ascii=random.random() < 0.5)
        expected = [index for index, value in enumerate(values) if matches_value(policy, value)]
        actual = ottla.fetch("values", RecordFilter(value=text), MESSAGES)
        tally.add(text, values, expected, actual)
    tally.check()
