//! A node is paused while others take over and go on. When it resumes it answers the requests
//! that waited in its sockets, and must not answer with old state.

use crate::groups::commit_alone;
use crate::plain::{produce, record};
use anyhow::Context as _;
use ottla_chaos::process::{Cluster, wait_until};
use ottla_proto::ApiError;
use ottla_proto::v1::{self, ErrorReason as R};
use std::time::Duration;

const TOPIC: &str = "orders";

/// Much longer than the pause.
const PATIENT: Duration = Duration::from_secs(60);

fn patient<T>(message: T) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    request.set_timeout(PATIENT);
    request
}

/// A group whose coordinator is the leader of the partition.
async fn group_of(cluster: &Cluster, leader: u64) -> anyhow::Result<String> {
    for nth in 0..200 {
        let group = format!("group-{nth}");
        let find = v1::FindCoordinatorRequest { group: group.clone() };
        let found = cluster.group_client(leader)?.find_coordinator(find).await?.into_inner();
        if found.node_id == leader {
            return Ok(group);
        }
    }
    anyhow::bail!("node {leader} coordinates none of 200 groups")
}

fn to(offset: u64) -> Vec<v1::OffsetCommit> {
    vec![v1::OffsetCommit { topic: TOPIC.to_owned(), offset, ..Default::default() }]
}

async fn write(cluster: &Cluster, node: u64) -> anyhow::Result<()> {
    let value = v1::Record { value: Some("x".into()), ..Default::default() };
    produce(cluster, node, TOPIC, record(value)).await.map(drop)
}

/// The node was leader of the partition and coordinator of the group.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_stood_still_does_not_answer_from_before() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(3).await?;
    cluster.create_topic(TOPIC, 1, &[]).await?;
    let frozen = cluster.leader(TOPIC, 0).await?;
    let all = [1, 2, 3];
    write(&cluster, frozen).await?;
    let group = wait_until_some(async || group_of(&cluster, frozen).await).await?;
    wait_until("a first commit is taken", async || {
        Ok(commit_alone(&cluster, &all, &group, to(1)).await?)
    })
    .await?;

    let (mut groups, mut log) = (cluster.group_client(frozen)?, cluster.log_client(frozen)?);
    let (mut reader, mut lister) = (groups.clone(), groups.clone());
    // Connects before the pause.
    log.list_offsets(v1::ListOffsetsRequest {
        topic: TOPIC.to_owned(),
        position: 2,
        ..Default::default()
    })
    .await?;
    groups.list_groups(v1::ListGroupsRequest {}).await?;
    cluster.node(frozen).pause()?;
    let commit =
        v1::CommitOffsetsRequest { group: group.clone(), offsets: to(3), ..Default::default() };
    let commit = tokio::spawn(async move { groups.commit_offsets(patient(commit)).await });
    let fetch = v1::FetchOffsetsRequest { group: group.clone(), ..Default::default() };
    let fetch = tokio::spawn(async move { reader.fetch_offsets(patient(fetch)).await });
    let describe = v1::DescribeGroupRequest { group: group.clone() };
    let describe = tokio::spawn(async move { lister.describe_group(patient(describe)).await });
    let latest = v1::ListOffsetsRequest {
        topic: TOPIC.to_owned(),
        position: v1::OffsetPosition::Latest.into(),
        ..Default::default()
    };
    let latest = tokio::spawn(async move { log.list_offsets(patient(latest)).await });

    let others: Vec<u64> = all.into_iter().filter(|id| *id != frozen).collect();
    wait_until("the others go on", async || {
        let leader = cluster.leader(TOPIC, 0).await?;
        anyhow::ensure!(leader != frozen, "not yet");
        write(&cluster, leader).await
    })
    .await?;
    write(&cluster, cluster.leader(TOPIC, 0).await?).await?;
    wait_until("another coordinates the group", async || {
        Ok(commit_alone(&cluster, &others, &group, to(2)).await?)
    })
    .await?;
    cluster.node(frozen).resume()?;

    let moved = |status: tonic::Status, expected: &[R]| {
        let error = ApiError::from_status(&status);
        assert!(error.is_retriable() && expected.contains(&error.reason), "{error:?}");
    };
    // The node may append the commit before it learns of its successor. Reads in that batch share its error.
    let elsewhere = [R::NotCoordinator, R::CoordinatorNotAvailable, R::LeadershipLost];
    if let Err(status) = commit.await? {
        moved(status, &elsewhere);
    }
    match fetch.await? {
        Ok(found) => assert!(found.into_inner().offsets[0].offset >= 2, "from before"),
        Err(status) => moved(status, &elsewhere),
    }
    match describe.await? {
        Ok(found) => assert!(found.into_inner().offsets[0].offset >= 2, "from before"),
        Err(status) => moved(status, &elsewhere),
    }
    match latest.await? {
        Ok(found) => assert!(found.get_ref().offset >= 3, "from before: {found:?}"),
        Err(status) => moved(status, &[R::NotLeader, R::LeaderNotAvailable]),
    }
    Ok(())
}

async fn wait_until_some<T>(find: impl AsyncFn() -> anyhow::Result<T>) -> anyhow::Result<T> {
    let mut found = None;
    wait_until("it is found", async || {
        found = Some(find().await?);
        Ok(())
    })
    .await?;
    found.context("was waited for")
}
