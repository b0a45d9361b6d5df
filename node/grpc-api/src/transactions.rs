//! `ProducerService` and `TransactionService`. Each transaction of a gRPC client has its own
//! producer epoch, so any node may forward its requests.

use crate::service::{Reply, service};
use ottla_broker::Routing;
use ottla_broker::transaction::{
    DescribeTransaction, End, EndTransaction, Init, InitTransactions, Producer,
};
use ottla_proto::{ApiError, v1};
use tonic::{Request, Response};

/// The default transaction timeout of Kafka's clients.
const DEFAULT_TIMEOUT_MS: u32 = 60_000;

service! {
    v1::producer_service_server::ProducerService;
    [
        init_producer_id(v1::InitProducerIdRequest) -> v1::InitProducerIdResponse;
    ]
}

service! {
    v1::transaction_service_server::TransactionService;
    [
        list_transactions(v1::ListTransactionsRequest) -> v1::ListTransactionsResponse;
        abort_transaction(v1::AbortTransactionRequest) -> v1::AbortTransactionResponse;
        pause_commits(v1::PauseCommitsRequest) -> v1::PauseCommitsResponse;
    ]

    async fn init_transactions(
        &self,
        request: Request<v1::InitTransactionsRequest>,
    ) -> Reply<v1::InitTransactionsResponse> {
        let producer = Some(identity(self.run(request, init).await?));
        Ok(Response::new(v1::InitTransactionsResponse { header: self.broker.header(), producer }))
    }

    async fn end_transaction(
        &self,
        request: Request<v1::EndTransactionRequest>,
    ) -> Reply<v1::EndTransactionResponse> {
        let producer = Some(identity(self.run(request, end).await?));
        Ok(Response::new(v1::EndTransactionResponse { header: self.broker.header(), producer }))
    }

    async fn describe_transaction(
        &self,
        request: Request<v1::DescribeTransactionRequest>,
    ) -> Reply<v1::DescribeTransactionResponse> {
        let id = request.get_ref().transactional_id.as_str().into();
        let describe = DescribeTransaction { id, routing: Routing::Forward };
        Ok(Response::new(self.run(request, |_| Ok(describe)).await?))
    }
}

fn init(request: v1::InitTransactionsRequest) -> Result<InitTransactions, ApiError> {
    let v1::InitTransactionsRequest { transactional_id, timeout_ms, expected, fencing_token } =
        request;
    let timeout_ms = if timeout_ms == 0 { DEFAULT_TIMEOUT_MS } else { timeout_ms };
    let init = Init { timeout_ms, expected: expected.map(producer) };
    Ok(InitTransactions {
        id: transactional_id.into(),
        init,
        fencing_token,
        routing: Routing::Forward,
    })
}

fn end(request: v1::EndTransactionRequest) -> Result<EndTransaction, ApiError> {
    let missing = || ApiError::invalid("the request does not specify a producer");
    let end = |identity| End { producer: producer(identity), commit: request.commit, bumps: true };
    let end = request.producer.map(end).ok_or_else(missing);
    Ok(EndTransaction { id: request.transactional_id.into(), end, routing: Routing::Forward })
}

/// An epoch that is out of range matches no producer.
pub(crate) fn producer(identity: v1::ProducerIdentity) -> Producer {
    Producer {
        id: identity.producer_id,
        epoch: i16::try_from(identity.producer_epoch).unwrap_or(-1),
    }
}

fn identity(producer: Producer) -> v1::ProducerIdentity {
    v1::ProducerIdentity { producer_id: producer.id, producer_epoch: producer.epoch.into() }
}
