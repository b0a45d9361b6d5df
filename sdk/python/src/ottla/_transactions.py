"""The transactions of one producer."""

import asyncio

from ._clock import monotonic
from ._consumer import ConsumerCore
from ._errors import OttlaError
from ._producer import ProducerCore
from ._promise import log
from ._types import milliseconds
from .v1 import transaction_service_pb2 as wire
from .v1.group_service_pb2 import TransactionOfProducer
from .v1.log_service_pb2 import ProducerPlace


class Transactions:
    def __init__(self, producer: ProducerCore) -> None:
        self._producer, self._id = producer, producer.sender.transactional_id
        self._identity: wire.ProducerIdentity | None = None
        # The coordinator has this identity, and no open transaction.
        self._is_settled = False
        # An abort outlives a cancelled caller, and must end before the next transaction begins.
        self._lock = asyncio.Lock()

    async def _initialize(self) -> wire.ProducerIdentity:
        """Also aborts an open transaction, and fences its writes in flight."""
        timeout_ms = milliseconds(self._producer.transaction_timeout)
        request = wire.InitTransactionsRequest(
            transactional_id=self._id, timeout_ms=timeout_ms, expected=self._identity
        )
        response = await self._producer.cluster.call_fenced(request, wire.InitTransactionsResponse)
        self._identity, self._is_settled = response.producer, True
        return response.producer

    def check(self, consumer: ConsumerCore | None) -> None:
        if not self._id:
            raise RuntimeError("transactions need a producer with a `transactional_id`")
        if consumer and (consumer.auto_commit or not consumer.group):
            raise ValueError("a transaction needs a consumer with a group and auto_commit=False")
        if consumer and consumer.cluster is not self._producer.cluster:
            raise ValueError("the consumer and the producer must belong to the same client")

    async def begin(self) -> None:
        try:
            async with self._lock:
                identity = self._is_settled and self._identity or await self._initialize()
        except OttlaError as error:
            error.indefinite = False
            raise
        self._is_settled = False
        self._producer.start_transaction(
            ProducerPlace(producer_id=identity.producer_id, producer_epoch=identity.producer_epoch)
        )

    async def commit(self, consumer: ConsumerCore | None) -> None:
        producer, identity = self._producer, self._identity
        assert identity
        producer.stop_accepting()
        try:
            await producer.flush()
            if producer.sender.first_error:
                raise producer.sender.first_error
            transaction = TransactionOfProducer(
                transactional_id=self._id,
                producer_id=identity.producer_id,
                producer_epoch=identity.producer_epoch,
            )
            has_offsets = consumer and await consumer.commit_delivered(transaction)
        except OttlaError as error:
            # Whatever was written, the transaction will not commit.
            error.indefinite = False
            raise
        if producer.has_records or has_offsets:
            request = wire.EndTransactionRequest(
                transactional_id=self._id, producer=identity, commit=True
            )
            deadline = monotonic() + producer.sender.delivery_timeout
            ended = await producer.cluster.call(
                request, wire.EndTransactionResponse, deadline=deadline
            )
            self._identity = ended.producer
        self._is_settled = True

    async def abort(self, consumer: ConsumerCore | None) -> None:
        self._producer.discard(
            OttlaError("the transaction was aborted", reason="TRANSACTION_ABORTED")
        )
        if consumer:
            consumer.rewind()
        try:
            async with self._lock:
                if self._identity and not self._is_settled:
                    await self._initialize()
        except OttlaError as error:
            log.warning("cannot abort the transaction of %s; it will time out: %s", self._id, error)
