//! `KeyService`.

use crate::limits::{Screening, with_reservation};
use crate::service::{Reply, service};
use ottla_broker::log::Append;
use ottla_broker::metrics::RequestKind;
use ottla_proto::v1;
use tokio::time::Instant;
use tonic::{Request, Response};

service! {
    v1::key_service_server::KeyService;
    [describe_key_index(v1::DescribeKeyIndexRequest) -> v1::DescribeKeyIndexResponse;]

    async fn append(&self, request: Request<v1::AppendRequest>) -> Reply<v1::AppendResponse> {
        let (started, screening) = (Instant::now(), Screening::of(&request));
        let discarded = screening.take_discarded();
        let result = self.run(request, |request| Ok(Append { request, discarded })).await;
        self.broker.metrics().produced(started.elapsed(), &result);
        Ok(Response::new(result?))
    }

    async fn read_key(&self, request: Request<v1::ReadKeyRequest>) -> Reply<v1::ReadKeyResponse> {
        let result = self.run(request, Ok).await;
        let (response, reservation) =
            result.inspect_err(|error| self.broker.metrics().failed(RequestKind::Fetch, error))?;
        Ok(with_reservation(response, reservation))
    }
}
