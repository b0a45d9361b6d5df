//! `KeyService`.

use crate::deadline;
use crate::limits::{Screening, with_reservation};
use crate::service::{Reply, service};
use futures::future::join_all;
use ottla_broker::log::Append;
use ottla_broker::metrics::RequestKind;
use ottla_proto::ApiError;
use ottla_proto::v1::{self, append_result::Outcome};
use tokio::time::Instant;
use tonic::{Request, Response};

const MAX_APPENDS: usize = 256;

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

    async fn append_many(
        &self,
        request: Request<v1::AppendManyRequest>,
    ) -> Reply<v1::AppendManyResponse> {
        let (started, deadline) = (Instant::now(), deadline::of(request.metadata(), 0));
        let (context, _screening) = (&self.context(&request), Screening::of(&request));
        let appends = request.into_inner().appends;
        if appends.len() > MAX_APPENDS {
            return Err(ApiError::invalid(format!("more than {MAX_APPENDS} appends")).into());
        }
        let run = |request| async move {
            let append = Append { request, discarded: None };
            let result = self.broker.call(context, append, deadline).await;
            self.broker.metrics().produced(started.elapsed(), &result);
            let outcome = match result {
                Ok(response) => Outcome::Response(v1::AppendResponse { header: None, ..response }),
                Err(error) => Outcome::Error(context.redirect(error).into()),
            };
            v1::AppendResult { outcome: Some(outcome) }
        };
        let results = join_all(appends.into_iter().map(run)).await;
        Ok(Response::new(v1::AppendManyResponse { header: self.broker.header(), results }))
    }

    async fn read_key(&self, request: Request<v1::ReadKeyRequest>) -> Reply<v1::ReadKeyResponse> {
        let result = self.run(request, Ok).await;
        let (response, reservation) =
            result.inspect_err(|error| self.broker.metrics().failed(RequestKind::Fetch, error))?;
        Ok(with_reservation(response, reservation))
    }
}
