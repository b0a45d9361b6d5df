//! `BucketService`.

use crate::service::service;
use ottla_proto::v1;

service! {
    v1::bucket_service_server::BucketService;
    [
        verify_bucket(v1::VerifyBucketRequest) -> v1::VerifyBucketResponse;
        restore_cluster(v1::RestoreClusterRequest) -> v1::RestoreClusterResponse;
        restore_bucket_topic(v1::RestoreBucketTopicRequest) -> v1::RestoreBucketTopicResponse;
        flush_bucket(v1::FlushBucketRequest) -> v1::FlushBucketResponse;
        describe_recovery_point(v1::DescribeRecoveryPointRequest) -> v1::DescribeRecoveryPointResponse;
    ]
}
