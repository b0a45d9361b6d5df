//! `LogService`.

mod consume;
mod produce_stream;

use crate::deadline;
use crate::limits::{Screening, with_reservation};
use crate::service::{Api, Reply, ResponseStream};
use ottla_broker::group::topic_id;
use ottla_broker::log::{
    Fetch, FetchParams, Format, Isolation, ListOffset, OffsetPosition, Produce, ReadFrom, Selection,
};
use ottla_broker::metrics::RequestKind;
use ottla_grpc::{Answers, Messages, answer};
use ottla_proto::v1;
use ottla_proto::{ApiError, MAX_FETCH_BYTES, MAX_GRPC_MESSAGE_BYTES};
use std::time::Duration;
use tokio::time::Instant;
use tonic::{Request, Response, Streaming};

const DEFAULT_FETCH_BYTES: usize = 1024 * 1024;

/// Search responses that may wait for the client.
const SEARCH_QUEUE: usize = 4;

#[tonic::async_trait]
impl v1::log_service_server::LogService for Api {
    async fn produce(&self, request: Request<v1::ProduceRequest>) -> Reply<v1::ProduceResponse> {
        let started = Instant::now();
        let deadline = deadline::of(request.metadata(), request.get_ref().timeout_ms);
        let (context, screening) = (self.context(&request), Screening::of(&request));
        let discarded = screening.take_discarded();
        let produce = Produce { discarded, ..Produce::from(request.into_inner()) };
        let result = match self.broker.call(&context, produce, deadline).await {
            Ok(append) => append.response().await,
            Err(error) => Err(error),
        };
        self.broker.metrics().produced(started.elapsed(), &result);
        Ok(Response::new(result.map_err(|error| context.redirect(error))?))
    }

    type ProduceStreamStream = Answers<v1::ProduceStreamResponse>;

    async fn produce_stream(
        &self,
        request: Request<Streaming<v1::ProduceStreamRequest>>,
    ) -> Reply<Self::ProduceStreamStream> {
        let (context, screening) = (self.context(&request), Screening::of(&request));
        let requests = Messages::of_request(request, MAX_GRPC_MESSAGE_BYTES);
        let responses = produce_stream::serve(self, context, requests, screening);
        Ok(answer(responses, MAX_GRPC_MESSAGE_BYTES))
    }

    async fn fetch(&self, request: Request<v1::FetchRequest>) -> Reply<v1::FetchResponse> {
        let default_ms = deadline::DEFAULT_TIMEOUT.as_millis() as u32;
        let deadline =
            deadline::of(request.metadata(), request.get_ref().max_wait_ms.max(default_ms));
        let result = self.run_until(deadline, request, |request| fetch(request, deadline)).await;
        let result =
            result.inspect_err(|error| self.broker.metrics().failed(RequestKind::Fetch, error))?;
        Ok(with_reservation(result.response, result.reservation))
    }

    type ConsumeStream = Answers<v1::ConsumeResponse>;

    async fn consume(
        &self,
        request: Request<Streaming<v1::ConsumeRequest>>,
    ) -> Reply<Self::ConsumeStream> {
        let context = self.context(&request);
        Ok(answer(consume::serve(self, context, request.into_inner()), MAX_GRPC_MESSAGE_BYTES))
    }

    async fn import_batches(
        &self,
        request: Request<v1::ImportBatchesRequest>,
    ) -> Reply<v1::ImportBatchesResponse> {
        Ok(Response::new(self.run(request, Ok).await?))
    }

    async fn delete_records(
        &self,
        request: Request<v1::DeleteRecordsRequest>,
    ) -> Reply<v1::DeleteRecordsResponse> {
        let deadline = deadline::of(request.metadata(), request.get_ref().timeout_ms);
        Ok(Response::new(self.run_until(deadline, request, Ok).await?))
    }

    async fn describe_logs(
        &self,
        request: Request<v1::DescribeLogsRequest>,
    ) -> Reply<v1::DescribeLogsResponse> {
        Ok(Response::new(self.run(request, Ok).await?))
    }

    type SearchStream = ResponseStream<v1::SearchResponse>;

    async fn search(&self, request: Request<v1::SearchRequest>) -> Reply<Self::SearchStream> {
        let (context, search) = (self.context(&request), self.run(request, Ok).await?);
        Ok(Response::new(self.stream(SEARCH_QUEUE, Duration::ZERO, |sender| async move {
            Ok(search.run(&sender).await.map_err(|error| context.redirect(error))?)
        })))
    }

    async fn list_offsets(
        &self,
        request: Request<v1::ListOffsetsRequest>,
    ) -> Reply<v1::ListOffsetsResponse> {
        let found = self.run(request, list_offset).await?;
        Ok(Response::new(v1::ListOffsetsResponse {
            header: self.broker.header(),
            offset: found.offset,
            leader_epoch: found.leader_epoch.0,
            timestamp_ms: found.timestamp_ms,
            high_watermark: found.high_watermark,
            log_bytes: found.log_bytes,
        }))
    }
}

fn fetch(request: v1::FetchRequest, deadline: Instant) -> Result<Fetch, ApiError> {
    let params = FetchParams {
        topic_id: topic_id(&request.topic_id)?,
        topic: request.topic,
        partition: request.partition,
        offset: request.offset,
        max_bytes: match request.max_bytes {
            0 => DEFAULT_FETCH_BYTES,
            bytes => (bytes as usize).min(MAX_FETCH_BYTES),
        },
        wait: Duration::from_millis(request.max_wait_ms.into()).min(deadline - Instant::now()),
        from: read_from(request.allow_follower),
        isolation: isolation(request.isolation)?,
    };
    let selection = Selection::new(Format::of(request.format)?, request.filter.as_ref())?;
    let selection = selection.continuing(request.last_leader_epoch);
    Ok(Fetch(params, selection.with_max_decoded_bytes(request.max_decoded_bytes)))
}

fn list_offset(request: v1::ListOffsetsRequest) -> Result<ListOffset, ApiError> {
    let position = match v1::OffsetPosition::try_from(request.position) {
        Ok(v1::OffsetPosition::Earliest) => OffsetPosition::Earliest,
        Ok(v1::OffsetPosition::Latest) => OffsetPosition::Latest,
        Ok(v1::OffsetPosition::Timestamp) => OffsetPosition::Timestamp(request.timestamp_ms),
        Ok(v1::OffsetPosition::Offset) => OffsetPosition::Offset(request.offset),
        Ok(v1::OffsetPosition::Unspecified) | Err(_) => {
            let position = request.position;
            let message = format!(
                "unknown position {position}; expected earliest, latest, timestamp or offset"
            );
            return Err(ApiError::invalid(message));
        }
    };
    let (partition, isolation) = (request.partition, isolation(request.isolation)?);
    let (topic, topic_id) = (request.topic, topic_id(&request.topic_id)?);
    Ok(ListOffset { topic, topic_id, partition, position, isolation, leader_epoch: None })
}

fn read_from(allow_follower: bool) -> ReadFrom {
    if allow_follower { ReadFrom::Replica } else { ReadFrom::Leader }
}

fn isolation(level: i32) -> Result<Isolation, ApiError> {
    match v1::IsolationLevel::try_from(level) {
        Ok(v1::IsolationLevel::ReadUncommitted) => Ok(Isolation::ReadUncommitted),
        Ok(v1::IsolationLevel::Unspecified | v1::IsolationLevel::ReadCommitted) => {
            Ok(Isolation::ReadCommitted)
        }
        Err(_) => {
            let message = format!("unknown isolation level {level}");
            Err(ApiError::invalid(message))
        }
    }
}
