//! gRPC requests that arrive after their retry, with the fencing token that both attempts had.

use super::{Story, TOPIC};
use anyhow::Context as _;
use ottla_chaos::process::{Cluster, wait_until};
use ottla_proto::v1::heartbeat_request::Departure;
use ottla_proto::{ApiError, v1};
use tonic::Status;

const NAME: &str = "ann";

/// Returns the current token, if a call failed because of a stale one.
pub(crate) fn current_token<T>(result: Result<T, Status>) -> anyhow::Result<u64> {
    let status = result.err().context("the request was executed")?;
    ApiError::from_status(&status).fencing_token().with_context(|| status.to_string())
}

/// Gets a token, as clients do, with a request that has token 0.
pub(super) async fn first_token<T>(
    call: impl AsyncFn(u64) -> Result<T, Status>,
) -> anyhow::Result<u64> {
    let mut token = 0;
    wait_until("a fencing token", async || {
        token = current_token(call(0).await)?;
        Ok(())
    })
    .await?;
    Ok(token)
}

async fn init(cluster: &Cluster, node: u64, token: u64) -> Result<v1::ProducerIdentity, Status> {
    let (transactional_id, fencing_token) = (NAME.to_owned(), Some(token));
    let request =
        v1::InitTransactionsRequest { transactional_id, fencing_token, ..Default::default() };
    let mut client = cluster.transaction_client(node).expect("a channel");
    Ok(client.init_transactions(request).await?.into_inner().producer.unwrap_or_default())
}

/// Returns the token for the next commit.
async fn commit(
    cluster: &Cluster,
    request: &v1::CommitOffsetsRequest,
    token: u64,
) -> Result<u64, Status> {
    let offsets = vec![v1::OffsetCommit { topic: TOPIC.to_owned(), ..Default::default() }];
    let (group, fencing_token) = (NAME.to_owned(), Some(token));
    let request = v1::CommitOffsetsRequest { group, offsets, fencing_token, ..request.clone() };
    let mut client = cluster.group_client(1).expect("a channel");
    Ok(client.commit_offsets(request).await?.into_inner().fencing_token)
}

async fn heartbeat(
    cluster: &Cluster,
    departure: Option<Departure>,
    fencing_token: Option<u64>,
) -> Result<u32, Status> {
    let request = v1::HeartbeatRequest {
        group: NAME.to_owned(),
        member_id: NAME.to_owned(),
        subscription: Some(v1::Subscription { topics: vec![TOPIC.to_owned()], pattern: None }),
        session_timeout_ms: 600_000,
        departure,
        fencing_token,
        ..Default::default()
    };
    let mut client = cluster.group_client(1).expect("a channel");
    Ok(client.heartbeat(request).await?.into_inner().member_epoch)
}

/// Two of the nodes forward the requests.
#[tokio::test]
async fn a_late_init_fences_nobody_through_any_node() -> anyhow::Result<()> {
    let cluster = Cluster::start_patient(3).await?;
    let token = first_token(async |token| init(&cluster, 1, token).await).await?;
    let producer = init(&cluster, 2, token).await?;
    for node in 1..=3 {
        current_token(init(&cluster, node, token).await)?;
    }
    let describe = v1::DescribeTransactionRequest { transactional_id: NAME.to_owned() };
    let found = cluster.transaction_client(3)?.describe_transaction(describe).await?.into_inner();
    assert_eq!(found.transaction.and_then(|it| it.producer), Some(producer));
    Ok(())
}

#[tokio::test]
async fn a_late_abort_spares_the_next_transaction() -> anyhow::Result<()> {
    let story = Story::begin(&[]).await?;
    story.init().await?;
    let abort = async |token| {
        let (transactional_id, fencing_token) = (NAME.to_owned(), Some(token));
        let mut client = story.cluster.transaction_client(1).expect("a channel");
        client
            .abort_transaction(v1::AbortTransactionRequest { transactional_id, fencing_token })
            .await
    };
    let token = first_token(&abort).await?;
    abort(token).await?;
    let producer = story.init().await?;
    story.send(producer, 0, ("a", "1")).await?;
    current_token(abort(token).await)?;
    story.end(producer, true).await?;
    Ok(())
}

#[tokio::test]
async fn a_late_commit_is_rejected_from_every_kind_of_consumer() -> anyhow::Result<()> {
    let mut story = Story::begin(&[]).await?;
    let v1::ProducerIdentity { producer_id, producer_epoch } = story.init().await?;
    let transactional_id = NAME.to_owned();
    let transaction =
        Some(v1::TransactionOfProducer { transactional_id, producer_id, producer_epoch });
    let standalone = v1::CommitOffsetsRequest::default();
    let transactional = v1::CommitOffsetsRequest { transaction, ..Default::default() };
    let check = async |cluster: &Cluster, request: &v1::CommitOffsetsRequest| {
        let token = first_token(async |token| commit(cluster, request, token).await).await?;
        let next = commit(cluster, request, token).await?;
        current_token(commit(cluster, request, token).await)?;
        anyhow::Ok(commit(cluster, request, next).await?)
    };
    check(&story.cluster, &standalone).await?;
    check(&story.cluster, &transactional).await?;
    let member_epoch = heartbeat(&story.cluster, None, None).await?;
    let member_id = Some(NAME.to_owned());
    let member = v1::CommitOffsetsRequest { member_id, member_epoch, ..Default::default() };
    let unused = check(&story.cluster, &member).await?;
    story.cluster.node(1).kill()?;
    story.cluster.node(1).start()?;
    first_token(async |token| commit(&story.cluster, &member, token).await).await?;
    current_token(commit(&story.cluster, &member, unused).await).map(drop)
}

/// The client gave up its join, so its leave finds no member.
#[tokio::test]
async fn a_late_join_does_not_add_a_member_that_has_left() -> anyhow::Result<()> {
    let cluster = &Story::begin(&[]).await?.cluster;
    let token = first_token(async |token| heartbeat(cluster, None, Some(token)).await).await?;
    heartbeat(cluster, Some(Departure::Leave(true)), None).await.expect_err("unknown");
    let current = current_token(heartbeat(cluster, None, Some(token)).await)?;
    heartbeat(cluster, None, Some(current)).await?;
    Ok(())
}

#[tokio::test]
async fn a_late_delete_spares_a_new_group() -> anyhow::Result<()> {
    let story = Story::begin(&[]).await?;
    let delete = async |token| {
        let request = v1::DeleteGroupRequest { group: NAME.to_owned(), fencing_token: Some(token) };
        story.cluster.group_client(1).expect("a channel").delete_group(request).await
    };
    let token = first_token(&delete).await?;
    delete(token).await.expect_err("unknown");
    let offsets = vec![v1::OffsetCommit { topic: TOPIC.to_owned(), ..Default::default() }];
    story.client.admin().commit_offsets(NAME, offsets).await?;
    current_token(delete(token).await)?;
    Ok(story.client.admin().delete_group(NAME).await?)
}

/// A member joins, commits and leaves.
async fn consume_as_member(cluster: &Cluster) -> anyhow::Result<()> {
    let member_epoch = heartbeat(cluster, None, None).await?;
    let member_id = Some(NAME.to_owned());
    let request = v1::CommitOffsetsRequest { member_id, member_epoch, ..Default::default() };
    let token = current_token(commit(cluster, &request, 0).await)?;
    commit(cluster, &request, token).await?;
    // The group has a member, which is the reason to report.
    let rejected = commit(cluster, &Default::default(), token).await.expect_err("not a member");
    assert_eq!(ApiError::from_status(&rejected).fencing_token(), None);
    heartbeat(cluster, Some(Departure::Leave(true)), None).await?;
    Ok(())
}

#[tokio::test]
async fn late_deletes_and_commits_spare_the_changes_of_every_other_client() -> anyhow::Result<()> {
    let Story { cluster, client } = &Story::begin(&[]).await?;
    let delete = async |token| {
        let request = v1::DeleteGroupRequest { group: NAME.to_owned(), fencing_token: Some(token) };
        cluster.group_client(1).expect("a channel").delete_group(request).await
    };
    let standalone = v1::CommitOffsetsRequest::default();
    let offsets = vec![v1::OffsetCommit { topic: TOPIC.to_owned(), ..Default::default() }];
    for later in ["gRPC", "Kafka", "member", "deletion"] {
        client.admin().commit_offsets(NAME, offsets.clone()).await?;
        let token = first_token(&delete).await?;
        match later {
            "gRPC" => client.admin().commit_offsets(NAME, offsets.clone()).await?,
            "Kafka" => super::kafka::commit_without_membership(cluster, TOPIC).await?,
            "member" => consume_as_member(cluster).await?,
            _ => client.admin().delete_group(NAME).await?,
        }
        current_token(delete(token).await).context(later)?;
        current_token(commit(cluster, &standalone, token).await).context(later)?;
    }
    Ok(())
}
