//! Where each response carries its error code.

use ottla_kafka::messages::*;
use ottla_kafka::{ErrorCode, Request};

pub(super) type TopicIds = std::collections::BTreeMap<String, [u8; 16]>;

/// A request that the workload sends.
pub(super) trait ClientRequest: Request<Response: Send> + Send + Sync {
    /// All codes of a response, top-level and per partition.
    fn codes(response: &Self::Response) -> Vec<ErrorCode>;

    /// Sets the leader epoch that the client knows, if the request has such a field.
    fn set_leader_epoch(&mut self, _epoch: i32) {}

    /// Adds the ids of the topics that a request for a leader names.
    fn set_topic_ids(&mut self, _ids: &TopicIds) {}
}

macro_rules! top_level {
    ($($request:ty),*) => {$(
        impl ClientRequest for $request {
            fn codes(response: &Self::Response) -> Vec<ErrorCode> {
                vec![response.error_code]
            }
        }
    )*};
}

macro_rules! per_partition {
    ($($request:ty),*) => {$(
        impl ClientRequest for $request {
            fn codes(response: &Self::Response) -> Vec<ErrorCode> {
                let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
                partitions.map(|partition| partition.error_code).collect()
            }
        }
    )*};
}

top_level!(FindCoordinatorRequest, InitProducerIdRequest, AddOffsetsToTxnRequest, EndTxnRequest);
top_level!(JoinGroupRequest, SyncGroupRequest, HeartbeatRequest, LeaveGroupRequest);
per_partition!(OffsetCommitRequest, TxnOffsetCommitRequest);

impl ClientRequest for ProduceRequest {
    fn codes(response: &ProduceResponse) -> Vec<ErrorCode> {
        response.topics.iter().flat_map(|topic| &topic.partitions).map(|it| it.error_code).collect()
    }

    fn set_topic_ids(&mut self, ids: &TopicIds) {
        self.topics.iter_mut().for_each(|it| it.topic_id = ids[&it.name]);
    }
}

impl ClientRequest for MetadataRequest {
    fn codes(response: &MetadataResponse) -> Vec<ErrorCode> {
        response.topics.iter().map(|topic| topic.error_code).collect()
    }
}

impl ClientRequest for AddPartitionsToTxnRequest {
    fn codes(response: &AddPartitionsToTxnResponse) -> Vec<ErrorCode> {
        let topics = response.results_by_topic.iter();
        let partitions = topics.flat_map(|topic| &topic.results_by_partition);
        partitions.map(|partition| partition.partition_error_code).collect()
    }
}

impl ClientRequest for OffsetFetchRequest {
    fn codes(response: &OffsetFetchResponse) -> Vec<ErrorCode> {
        let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        partitions.map(|partition| partition.error_code).chain([response.error_code]).collect()
    }
}

impl ClientRequest for FetchRequest {
    fn codes(response: &FetchResponse) -> Vec<ErrorCode> {
        let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        partitions.map(|partition| partition.error_code).chain([response.error_code]).collect()
    }

    fn set_topic_ids(&mut self, ids: &TopicIds) {
        self.topics.iter_mut().for_each(|it| it.topic_id = ids[&it.name]);
        self.forgotten_topics.iter_mut().for_each(|it| it.topic_id = ids[&it.name]);
    }

    fn set_leader_epoch(&mut self, epoch: i32) {
        for partition in self.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
            partition.current_leader_epoch = epoch;
        }
    }
}
