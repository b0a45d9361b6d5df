//! Many groups that each commit an offset a second, by plain gRPC to their coordinators. They
//! have no members, or one each that sends heartbeats as often as the coordinator says.

use super::super::cluster::LocalCluster;
use super::super::due::{Outcome, Window};
use super::member::Member;
use anyhow::{Context as _, ensure};
use futures::stream::{self, StreamExt, TryStreamExt};
use ottla_host::{ChannelOptions, Network, Tcp, Usage};
use ottla_proto::v1::group_service_client::GroupServiceClient;
use ottla_proto::{service_client, v1};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};
use tonic::transport::Channel;

/// How often each group commits.
const EVERY: Duration = Duration::from_secs(1);

/// Not measured: groups are created and connections warm up.
const WARM_UP: Duration = Duration::from_secs(5);

/// Members that join at the same time, before the measurement.
const JOINS_AT_ONCE: usize = 64;

const CHANNEL: ChannelOptions = ChannelOptions::new(Duration::from_secs(10));

/// The result for all groups.
pub(super) struct Commits {
    pub(super) groups: u32,
    pub(super) duration: Duration,
    /// From when a commit was due to its acknowledgement.
    pub(super) latencies: Vec<Duration>,
    /// The same for heartbeats, if the groups have members.
    pub(super) heartbeats: Option<Vec<Duration>>,
    /// How late the last round of commits began. It grows if the cluster does not keep up.
    pub(super) latest_start: Duration,
    pub(super) failed: u64,
    pub(super) last_failure: Option<String>,
    /// Processor time of all nodes in the measured time.
    pub(super) nodes_cpu: Duration,
}

impl Commits {
    pub(super) async fn measure(
        cluster: &LocalCluster,
        topic: &str,
        groups: u32,
        members: bool,
        duration: Duration,
    ) -> anyhow::Result<Self> {
        let places = places(cluster, topic, groups, members).await?;
        let begun = Instant::now();
        let from = begun + WARM_UP;
        let window = Window { from, until: from + duration };
        let (mut commits, mut beats) = (JoinSet::new(), JoinSet::new());
        for (number, (group, client, member)) in (0_u32..).zip(places) {
            // Spread over the second.
            let first = begun + EVERY * number / groups;
            let who = member.as_ref().map(Member::who);
            commits.spawn(commit(client, group, who, topic.to_owned(), first, window));
            if let Some(member) = member {
                beats.spawn(member.beat(number, groups, window));
            }
        }
        sleep_until(window.from).await;
        let cpu_before = cpu(cluster)?;
        sleep_until(window.until).await;
        let nodes_cpu = cpu(cluster)?.saturating_sub(cpu_before);
        let mut committed = Outcome::of_all(commits).await?;
        let mut heard = Outcome::of_all(beats).await?;
        committed.failures.append(&mut heard.failures);
        Ok(Self {
            groups,
            duration,
            latencies: committed.latencies,
            heartbeats: members.then_some(heard.latencies),
            latest_start: committed.latest_start.max(heard.latest_start),
            failed: committed.failures.len() as u64,
            last_failure: committed.failures.pop(),
            nodes_cpu,
        })
    }
}

/// A group: its name, its coordinator, and its member if it has one.
type GroupPlace = (String, GroupServiceClient<Channel>, Option<Member>);

async fn places(
    cluster: &LocalCluster,
    topic: &str,
    groups: u32,
    members: bool,
) -> anyhow::Result<Vec<GroupPlace>> {
    let nodes = &channels(cluster).await?;
    let prefix = if members { "members" } else { "commits" };
    let names = stream::iter((0..groups).map(|group| format!("{prefix}-{group}")));
    let places = names.map(|name| async move {
        let client = coordinator(nodes, name.clone()).await?;
        let member = match members {
            true => Some(Member::join(client.clone(), &name, topic).await?),
            false => None,
        };
        anyhow::Ok((name, client, member))
    });
    places.buffered(JOINS_AT_ONCE).try_collect().await
}

fn cpu(cluster: &LocalCluster) -> anyhow::Result<Duration> {
    cluster.pids().into_iter().map(|(_, pid)| anyhow::Ok(Usage::of(pid)?.processor)).sum()
}

async fn channels(
    cluster: &LocalCluster,
) -> anyhow::Result<BTreeMap<u64, GroupServiceClient<Channel>>> {
    let network: Arc<dyn Network> = Arc::new(Tcp::default());
    let mut channels = BTreeMap::new();
    for node in cluster.admin().cluster_info().await?.nodes {
        let endpoint = node.endpoint.context("a node has no address")?;
        let channel = CHANNEL.connect(&network, &endpoint.host, endpoint.port.try_into()?).await?;
        channels.insert(node.node_id, service_client!(GroupServiceClient, channel));
    }
    ensure!(!channels.is_empty(), "the cluster has no nodes");
    Ok(channels)
}

async fn coordinator(
    nodes: &BTreeMap<u64, GroupServiceClient<Channel>>,
    group: String,
) -> anyhow::Result<GroupServiceClient<Channel>> {
    let mut any = nodes.values().next().context("a node")?.clone();
    let request = v1::FindCoordinatorRequest { group };
    let found = any.find_coordinator(request).await?.into_inner().node_id;
    Ok(nodes.get(&found).context("the coordinator is not a known node")?.clone())
}

/// The loop of one group.
async fn commit(
    mut client: GroupServiceClient<Channel>,
    group: String,
    member: Option<(String, u32)>,
    topic: String,
    first: Instant,
    window: Window,
) -> Outcome {
    let (member_id, member_epoch) = member.unzip();
    let mut rounds = window.every(EVERY, first);
    while rounds.wait().await {
        let offset = v1::OffsetCommit { topic: topic.clone(), ..Default::default() };
        let request = v1::CommitOffsetsRequest {
            group: group.clone(),
            member_id: member_id.clone(),
            member_epoch: member_epoch.unwrap_or_default(),
            offsets: vec![offset],
            ..Default::default()
        };
        rounds.ask(async { client.commit_offsets(request).await.map(drop) }).await;
    }
    rounds.outcome
}
