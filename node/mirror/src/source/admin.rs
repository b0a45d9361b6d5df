//! The source's topic options, ACLs, users and sizes.

use super::{Source, Topology, explain, unavailable};
use crate::Result;
use ottla_kafka::ErrorCode;
use ottla_kafka::messages::*;
use ottla_metadata::records::{KEY_OPTIONS, MIRRORED_OPTIONS};
use std::collections::BTreeMap;

/// Keeps a response with all options within the decoder's memory limit.
const TOPICS_PER_REQUEST: usize = 200;

/// Kafka's codes for the topic resource, and for any value in a filter.
const TOPIC: i8 = 2;
const ANY: i8 = 1;

impl Source {
    /// The options of each topic, or why they are unknown: all, or only the mirrored ones.
    pub(crate) async fn configs(
        &mut self,
        topics: &[&str],
        all: bool,
    ) -> Result<BTreeMap<String, std::result::Result<Vec<Config>, String>>> {
        // `durability` identifies Ottla. Kafka omits the names that it does not know.
        let keys = || MIRRORED_OPTIONS.into_iter().chain(KEY_OPTIONS).chain(["durability"]);
        let resource = |name: &&str| DescribedResource {
            resource_type: TOPIC,
            resource_name: (*name).to_owned(),
            configuration_keys: (!all).then(|| keys().map(str::to_owned).collect()),
        };
        let mut found = BTreeMap::new();
        for names in topics.chunks(TOPICS_PER_REQUEST) {
            let resources = names.iter().map(resource).collect();
            let request = DescribeConfigsRequest { resources, ..Default::default() };
            for result in self.call_any(&request).await?.results {
                let configs = match result.error_code {
                    ErrorCode::None => Ok(result.configs),
                    code => Err(explain(code)),
                };
                found.insert(result.resource_name, configs);
            }
        }
        Ok(found)
    }

    pub(crate) async fn acls(&mut self) -> Result<Vec<AclsOfResource>> {
        let filter = DescribeAclsRequest {
            resource_type: ANY,
            pattern_type: ANY,
            operation: ANY,
            permission_type: ANY,
            ..Default::default()
        };
        let response = self.call_any(&filter).await?;
        match response.error_code {
            ErrorCode::None => Ok(response.resources),
            code => {
                let cause = response.error_message.filter(|message| !message.is_empty());
                let cause = cause.filter(|_| code != ErrorCode::ClusterAuthorizationFailed);
                let cause = cause.unwrap_or_else(|| explain(code));
                Err(unavailable(format!("cannot read the source's ACLs: {cause}")))
            }
        }
    }

    /// The names of the SCRAM users.
    pub(crate) async fn users(&mut self) -> Result<Vec<String>> {
        let response = self.call_any(&DescribeUserScramCredentialsRequest::default()).await?;
        match response.error_code {
            ErrorCode::None => Ok(response.results.into_iter().map(|user| user.user).collect()),
            code => Err(unavailable(explain(code))),
        }
    }

    /// The bytes of each topic's leaders.
    pub(crate) async fn sizes(&mut self, topology: &Topology) -> Result<BTreeMap<String, u64>> {
        let mut sizes: BTreeMap<String, u64> = BTreeMap::new();
        for (broker, address) in &topology.brokers {
            let response = self.call(address, &DescribeLogDirsRequest::default()).await?;
            if response.error_code != ErrorCode::None {
                return Err(unavailable(explain(response.error_code)));
            }
            for topic in response.results.into_iter().flat_map(|directory| directory.topics) {
                let is_led = |log: &&LogDirPartition| {
                    let leader = topology.leader(&topic.name, log.index.cast_unsigned());
                    !log.is_future && leader.is_some_and(|leader| leader.broker == *broker)
                };
                let led = topic.partitions.iter().filter(is_led);
                let total = sizes.entry(topic.name.clone()).or_default();
                *total = led.fold(*total, |sum, log| sum.saturating_add(log.size.max(0) as u64));
            }
        }
        Ok(sizes)
    }
}
