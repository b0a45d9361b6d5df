"""The recorder tests that ship with the `eventsourcing` package, against the example's recorders."""

import runpy
import uuid
from unittest import mock

import ottla
import pytest
from eventsourcing.application import Application
from eventsourcing.domain import Aggregate
from eventsourcing.persistence import IntegrityError
from eventsourcing.tests import persistence

from .fixture import EXAMPLES

pytestmark = pytest.mark.sdk

EXAMPLE = runpy.run_path(str(EXAMPLES / "event_store.py"))


class ClientMixin:
    @pytest.fixture(autouse=True)
    def connect(self, test):
        self.client = test.client

    def new_topic(self, partitions):
        name, config = uuid.uuid4().hex, {"key.index": True, "retention.ms": -1}
        self.client.create_topic(name, partitions=partitions, config=config)
        return name


class TestAggregateRecorder(ClientMixin, persistence.AggregateRecorderTestCase):
    def create_recorder(self):
        return EXAMPLE["OttlaAggregateRecorder"](self.client, self.new_topic(partitions=3))


class TestAggregateRecorderWithTextIds(TestAggregateRecorder):
    def new_originator_id(self):
        return str(uuid.uuid4())


class TestApplicationRecorder(ClientMixin, persistence.ApplicationRecorderTestCase):
    def create_recorder(self):
        return EXAMPLE["OttlaApplicationRecorder"](self.client, self.new_topic(partitions=1))

    def test_insert_subscribe(self):
        self.optional_test_insert_subscribe()


def test_an_application_cannot_overwrite_a_concurrent_save(test):
    class Bank(Application):
        def construct_recorder(self):
            return EXAMPLE["OttlaApplicationRecorder"](test.client, "bank")

    bank, winner = Bank(), Aggregate()
    bank.save(winner)
    loser, get = bank.repository.get(winner.id), ottla.KeyedTopic.get
    for account in winner, loser:
        account.trigger_event(Aggregate.Event)

    def get_and_compete(keys, key):
        latest = get(keys, key)
        bank.save(winner)
        return latest

    with mock.patch.object(ottla.KeyedTopic, "get", get_and_compete), pytest.raises(IntegrityError):
        bank.save(loser)
    assert bank.repository.get(winner.id) == winner
    assert bank.recorder.max_notification_id() == 2
