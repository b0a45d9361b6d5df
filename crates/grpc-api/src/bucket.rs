//! `BucketService`.

use crate::service::service;
use ottla_proto::v1;

service! {
    v1::bucket_service_server::BucketService;
    [
        verify_bucket(v1::VerifyBucketRequest) -> v1::VerifyBucketResponse;
        restore_cluster(v1::RestoreClusterRequest) -> v1::RestoreClusterResponse;
    ]
}
