//! Group options, as `kafka-configs --entity-type groups` sets them.

use crate::kafka_calls::{TOPIC, call};
use anyhow::ensure;
use ottla_chaos::process::{Cluster, KAFKA_LISTEN, wait_until};
use ottla_kafka::ErrorCode;
use ottla_kafka::messages::*;

const GROUP: &str = "billing";

const GROUP_RESOURCE: i8 = 32;

const GROUP_SOURCE: i8 = 8;

const NODES: &[u64] = &[1, 2, 3];

const SESSION: (&str, &str) = ("consumer.session.timeout.ms", "4000");
const INTERVAL: (&str, &str) = ("consumer.heartbeat.interval.ms", "900");
const LEASE: (&str, &str) = ("share.record.lock.duration.ms", "15000");

async fn set(cluster: &Cluster, options: &[(&str, &str)]) -> anyhow::Result<ErrorCode> {
    let config = |(name, value): &(&str, &str)| IncrementalConfig {
        name: (*name).to_owned(),
        config_operation: 0,
        value: Some((*value).to_owned()),
    };
    let resources = vec![IncrementalResource {
        resource_type: GROUP_RESOURCE,
        resource_name: GROUP.to_owned(),
        configs: options.iter().map(config).collect(),
    }];
    let request = IncrementalAlterConfigsRequest { resources, validate_only: false };
    let code = |response: &IncrementalAlterConfigsResponse| response.responses[0].error_code;
    Ok(code(&call((cluster, NODES), 1, &request, code).await?.0))
}

/// Waits until exactly these options are set.
async fn expect_options(cluster: &Cluster, expected: &[(&str, &str)]) -> anyhow::Result<()> {
    let resources = vec![DescribedResource {
        resource_type: GROUP_RESOURCE,
        resource_name: GROUP.to_owned(),
        configuration_keys: None,
    }];
    let request = DescribeConfigsRequest { resources, ..Default::default() };
    wait_until("the group's options", async || {
        let (response, _) =
            call((cluster, NODES), 4, &request, |r| r.results[0].error_code).await?;
        let result = &response.results[0];
        let own = result.configs.iter().filter(|config| config.config_source == GROUP_SOURCE);
        let own: Vec<_> =
            own.map(|one| (one.name.as_str(), one.value.as_deref().unwrap_or_default())).collect();
        ensure!(result.error_code == ErrorCode::None && own == expected, "{result:?}");
        Ok(())
    })
    .await
}

#[tokio::test]
async fn group_options_take_effect_and_survive_a_failover() -> anyhow::Result<()> {
    let mut cluster = Cluster::start_patient_with(3, KAFKA_LISTEN).await?;
    cluster.create_topic(TOPIC, 1, &[]).await?;
    assert_eq!(set(&cluster, &[(SESSION.0, "5"), LEASE]).await?, ErrorCode::InvalidConfig);
    expect_options(&cluster, &[]).await?;
    assert_eq!(set(&cluster, &[SESSION, INTERVAL, LEASE]).await?, ErrorCode::None);
    expect_options(&cluster, &[INTERVAL, SESSION, LEASE]).await?;

    let join = ConsumerGroupHeartbeatRequest {
        group_id: GROUP.to_owned(),
        member_id: "m".to_owned(),
        subscribed_topic_names: Some(vec![TOPIC.to_owned()]),
        ..Default::default()
    };
    let (_, coordinator) = call((&cluster, NODES), 1, &join, |r| r.error_code).await?;
    cluster.node(coordinator).kill()?;
    let (joined, _) = call((&cluster, NODES), 1, &join, |r| r.error_code).await?;
    assert_eq!((joined.error_code, joined.heartbeat_interval_ms), (ErrorCode::None, 900));
    let joined_at = std::time::Instant::now();
    expect_options(&cluster, &[INTERVAL, SESSION, LEASE]).await?;
    let describe = DescribeGroupsRequest { groups: vec![GROUP.to_owned()], ..Default::default() };
    wait_until("the session to expire", async || {
        let (response, _) =
            call((&cluster, NODES), 5, &describe, |r| r.groups[0].error_code).await?;
        ensure!(response.groups[0].group_state == "Empty", "{response:?}");
        Ok(())
    })
    .await?;
    assert!(joined_at.elapsed().as_secs() < 40, "the default session of 45 s applied");

    let resources = vec![AlteredResource {
        resource_type: GROUP_RESOURCE,
        resource_name: GROUP.to_owned(),
        configs: Vec::new(),
    }];
    let reset = AlterConfigsRequest { resources, validate_only: false };
    call((&cluster, NODES), 2, &reset, |r| r.responses[0].error_code).await?;
    expect_options(&cluster, &[]).await
}
