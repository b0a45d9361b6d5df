//! This node's health conditions, and its memory for requests and responses.

use super::encoder::{BYTES, Encoder};
use ottla_broker::connection::{MemoryPool, MemoryPools};
use ottla_proto::health::CONDITIONS;
use ottla_proto::v1::HealthCondition;
use std::fmt;

pub(super) fn encode(
    to: &mut Encoder<'_>,
    found: &[HealthCondition],
    pools: &MemoryPools,
) -> fmt::Result {
    let samples = CONDITIONS.iter().map(|condition| {
        let count = found.iter().filter(|it| it.name == condition.name).count();
        ([("condition", condition.name), ("alert", condition.alert)], count as u64)
    });
    to.gauges(
        ("health_conditions", "Problems that this node reports about itself", None),
        samples,
    )?;
    let each = |read: fn(&MemoryPool) -> u64| {
        [("requests", &pools.requests), ("responses", &pools.responses)]
            .map(|(name, pool)| ([("pool", name)], read(pool)))
    };
    to.gauges(
        ("memory_pool_used", "Memory of messages in transit", BYTES),
        each(|it| it.used() as u64),
    )?;
    to.gauges(
        ("memory_pool_limit", "Usage at which messages wait", BYTES),
        each(|it| it.limit() as u64),
    )?;
    let help = "Stalled connections that were closed to free memory";
    to.counters(("memory_pool_evictions", help, None), each(MemoryPool::evicted))
}
