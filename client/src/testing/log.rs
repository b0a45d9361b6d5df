//! The nodes' log service: writing and reading.

use super::{BoxStream, Consume, Node, R};
use ottla_proto::{ApiError, v1};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};
use v1::log_service_server::LogService;

#[tonic::async_trait]
impl LogService for Node {
    async fn produce(
        &self,
        _: Request<v1::ProduceRequest>,
    ) -> Result<Response<v1::ProduceResponse>, Status> {
        Err(Status::unimplemented("the library uses the stream"))
    }

    type ProduceStreamStream = BoxStream<v1::ProduceStreamResponse>;

    async fn produce_stream(
        &self,
        request: Request<Streaming<v1::ProduceStreamRequest>>,
    ) -> Result<Response<Self::ProduceStreamStream>, Status> {
        use v1::produce_stream_response::Outcome;
        let (answers, outgoing) = mpsc::channel(64);
        let (node, mut requests) = (self.clone(), request.into_inner());
        tokio::spawn(async move {
            while let Ok(Some(request)) = requests.message().await {
                let outcome = match node.append(request.request.unwrap_or_default()).await {
                    Ok(response) => Outcome::Response(response),
                    Err(Some(error)) => Outcome::Error(error.into()),
                    Err(None) => {
                        let _ = answers.send(Err(Status::unavailable("broken"))).await;
                        return;
                    }
                };
                let correlation_id = request.correlation_id;
                let answer = v1::ProduceStreamResponse { correlation_id, outcome: Some(outcome) };
                if answers.send(Ok(answer)).await.is_err() {
                    return;
                }
            }
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(outgoing))))
    }

    type SearchStream = BoxStream<v1::SearchResponse>;

    async fn search(
        &self,
        _: Request<v1::SearchRequest>,
    ) -> Result<Response<Self::SearchStream>, Status> {
        Err(Status::unimplemented("not part of these tests"))
    }

    async fn fetch(
        &self,
        request: Request<v1::FetchRequest>,
    ) -> Result<Response<v1::FetchResponse>, Status> {
        let request = request.into_inner();
        self.check_leader(request.partition)?;
        let read = self.read(request.partition, request.offset);
        let Some(v1::consume_response::Payload::RecordBatches(batches)) = read.payload else {
            return Err(Status::internal("reads give batches"));
        };
        Ok(Response::new(v1::FetchResponse {
            high_watermark: read.high_watermark,
            next_offset: read.next_offset,
            payload: Some(v1::fetch_response::Payload::RecordBatches(batches)),
            ..Default::default()
        }))
    }

    type ConsumeStream = BoxStream<v1::ConsumeResponse>;

    async fn consume(
        &self,
        request: Request<Streaming<v1::ConsumeRequest>>,
    ) -> Result<Response<Self::ConsumeStream>, Status> {
        let mut requests = request.into_inner();
        let first = requests.message().await?.unwrap_or_default();
        let start = first.start.unwrap_or_default();
        if !start.allow_follower {
            self.check_leader(start.partition)?;
        }
        let of_another = start.topic_id != self.cluster.state.lock().topic_id[..];
        if !start.topic_id.is_empty() && of_another {
            return Err(ApiError::new(R::UnknownTopic, "deleted since").into());
        }
        let script = self.cluster.state.lock().consume.pop_front();
        let mut is_damaged = matches!(script, Some(Consume::Damage));
        let mut budget = match script {
            Some(Consume::Refuse(error)) => return Err(error.into()),
            Some(Consume::BreakAfter(messages)) => messages,
            Some(Consume::Damage) | None => usize::MAX,
        };
        self.check_offset(start.partition, start.offset)?;
        self.cluster.state.lock().consumed_from.push((self.id, start.allow_follower));
        let (answers, outgoing) = mpsc::channel(64);
        let node = self.clone();
        tokio::spawn(async move {
            let (mut records, mut bytes) = (first.add_credit_records, first.add_credit_bytes);
            let mut position = start.offset;
            let mut writes = node.cluster.writes.subscribe();
            loop {
                writes.mark_unchanged();
                while records > 0 && bytes > 0 {
                    if budget == 0 {
                        let _ = answers.send(Err(Status::unavailable("broken"))).await;
                        return;
                    }
                    let mut answer = node.read(start.partition, position);
                    if answer.next_offset == position {
                        break;
                    }
                    budget -= 1;
                    if let Some(v1::consume_response::Payload::RecordBatches(batches)) =
                        &mut answer.payload
                        && std::mem::take(&mut is_damaged)
                    {
                        batches.truncate(batches.len() - 1);
                    }
                    let taken = answer.next_offset - position;
                    let length = match &answer.payload {
                        Some(v1::consume_response::Payload::RecordBatches(bytes)) => bytes.len(),
                        _ => 0,
                    } as u64;
                    node.cluster.state.lock().bytes_sent += length;
                    records = records.saturating_sub(taken);
                    bytes = bytes.saturating_sub(length);
                    position = answer.next_offset;
                    if answers.send(Ok(answer)).await.is_err() {
                        return;
                    }
                }
                let more = tokio::select! {
                    more = requests.message() => more,
                    _ = writes.changed(), if records > 0 && bytes > 0 => continue,
                };
                let Ok(Some(more)) = more else { return };
                node.cluster.state.lock().credit_messages += 1;
                records += more.add_credit_records;
                bytes += more.add_credit_bytes;
            }
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(outgoing))))
    }

    async fn import_batches(
        &self,
        _request: Request<v1::ImportBatchesRequest>,
    ) -> Result<Response<v1::ImportBatchesResponse>, Status> {
        Err(Status::unimplemented("not part of these tests"))
    }

    async fn delete_records(
        &self,
        _request: Request<v1::DeleteRecordsRequest>,
    ) -> Result<Response<v1::DeleteRecordsResponse>, Status> {
        Err(Status::unimplemented("not part of these tests"))
    }

    async fn describe_logs(
        &self,
        _: Request<v1::DescribeLogsRequest>,
    ) -> Result<Response<v1::DescribeLogsResponse>, Status> {
        Err(Status::unimplemented("tested with real nodes"))
    }

    async fn list_offsets(
        &self,
        request: Request<v1::ListOffsetsRequest>,
    ) -> Result<Response<v1::ListOffsetsResponse>, Status> {
        let request = request.into_inner();
        self.check_leader(request.partition)?;
        let mut state = self.cluster.state.lock();
        if let Some(error) = state.list_offsets.pop_front() {
            return Err(error.into());
        }
        let offset = match request.position() {
            v1::OffsetPosition::Latest => state.logs[request.partition as usize].len() as u64,
            _ => state.log_start,
        };
        Ok(Response::new(v1::ListOffsetsResponse { offset, ..Default::default() }))
    }
}
