//! Carries a queue's options and bindings over Kafka's protocol, as an option of its group.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ottla_kafka::messages::Config;
use ottla_metadata::controller::check_topic_name;
use ottla_proto::v1::DescribeShareGroupResponse as Queue;
use prost::Message as _;

pub const QUEUE_CONFIG: &str = "ottla.queue";

/// In base64, this fits into a string of Kafka's protocol.
const PART_BYTES: usize = 24_000;

#[must_use]
pub fn encode_queue(Queue { mut options, bindings, push, .. }: Queue) -> Vec<Config> {
    if let Some(options) = &mut options {
        // The name of a topic that the caller may not describe is replaced by an invalid one.
        options.dead_letter_topic.take_if(|it| !it.is_empty() && check_topic_name(it).is_err());
    }
    let queue =
        Queue { options, bindings, push: push.map(|_| Default::default()), ..Queue::default() };
    let part = |bytes| Config {
        name: QUEUE_CONFIG.to_owned(),
        value: Some(STANDARD.encode(bytes)),
        read_only: true,
        ..Config::default()
    };
    queue.encode_to_vec().chunks(PART_BYTES).map(part).collect()
}

pub(crate) fn decode_queue(configs: &[Config]) -> Option<Queue> {
    let parts =
        configs.iter().filter(|it| it.name == QUEUE_CONFIG).filter_map(|it| it.value.as_deref());
    let bytes = STANDARD.decode(parts.collect::<String>()).ok()?;
    Queue::decode(&*bytes).ok().filter(|queue| queue.options.is_some())
}
