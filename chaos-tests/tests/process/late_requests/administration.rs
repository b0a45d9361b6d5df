//! Administrative gRPC requests that arrive after their client has moved on.

use super::tokens::{current_token, first_token};
use super::{Story, TOPIC};
use futures::future::try_join_all;
use ottla_chaos::process::{Cluster, wait_until};
use ottla_client::{NewTopic, TopicChange};
use ottla_proto::v1::cluster_service_client::ClusterServiceClient;
use ottla_proto::v1::topic_service_client::TopicServiceClient;
use ottla_proto::{FENCING_TOKEN_HEADER, v1};
use tonic::transport::Channel;
use tonic::{Code, Request};

pub(crate) fn fenced<T>(message: T, token: u64) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert(FENCING_TOKEN_HEADER, token.into());
    request
}

fn channel(cluster: &Cluster, node: usize) -> Channel {
    cluster.nodes()[node].channel().expect("a channel")
}

#[tokio::test]
async fn a_late_delete_spares_a_topic_that_was_created_since() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(3).await?;
    let admin = crate::queues::client(&cluster).await?.admin();
    let delete = async |cluster: &Cluster, node, name: &str, token| {
        let request = v1::DeleteTopicRequest { name: name.to_owned(), ..Default::default() };
        TopicServiceClient::new(channel(cluster, node)).delete_topic(fenced(request, token)).await
    };
    for node in 0..3 {
        let name = &format!("orders-{node}");
        let token = first_token(async |token| delete(&cluster, node, name, token).await).await?;
        admin.create_topic(NewTopic::new(name, 1)).await?;
        current_token(delete(&cluster, node, name, token).await)?;
        admin.describe_topic(name).await?;
    }

    // A request that was rejected, and has no token, also fences.
    let name = "orders-0";
    let token = first_token(async |token| delete(&cluster, 0, name, token).await).await?;
    let create = v1::CreateTopicRequest { name: name.to_owned(), ..Default::default() };
    let created = TopicServiceClient::new(channel(&cluster, 1)).create_topic(create).await;
    assert_eq!(created.expect_err("it exists").code(), Code::AlreadyExists);
    let token = current_token(delete(&cluster, 0, name, token).await)?;

    for node in 1..=3 {
        cluster.node(node).kill()?;
    }
    for node in 1..=3 {
        cluster.node(node).start()?;
    }
    wait_until("the earlier controller's token is rejected", async || {
        current_token(delete(&cluster, 0, name, token).await).map(drop)
    })
    .await?;
    Ok(admin.delete_topic(name).await?)
}

#[tokio::test]
async fn late_requests_delete_no_records_and_no_schema() -> anyhow::Result<()> {
    let Story { cluster, client } = &Story::begin(&[]).await?;
    let delete_records = async |token| {
        let request = v1::DeleteRecordsRequest { topic: TOPIC.to_owned(), ..Default::default() };
        cluster.log_client(1).expect("a channel").delete_records(fenced(request, token)).await
    };
    let token = first_token(&delete_records).await?;
    client.admin().delete_topic(TOPIC).await?;
    cluster.create_topic(TOPIC, 1, &[]).await?;
    let token = current_token(delete_records(token).await)?;
    delete_records(token).await?;

    let delete_subject = async |token| {
        let (method, path) = ("DELETE".to_owned(), "/subjects/orders".to_owned());
        let request = v1::CallRegistryRequest { method, path, ..Default::default() };
        ClusterServiceClient::new(channel(cluster, 0)).call_registry(fenced(request, token)).await
    };
    let token = first_token(&delete_subject).await?;
    let (admin, schema) = (client.admin(), r#"{"schema": "\"string\""}"#);
    assert_eq!(admin.call_registry("POST", "/subjects/orders/versions", schema).await?.status, 200);
    let token = current_token(delete_subject(token).await)?;
    // As over REST, this change has no token.
    let (method, path, body) =
        ("PUT".to_owned(), "/config".to_owned(), r#"{"compatibility": "FULL"}"#.to_owned());
    let request = v1::CallRegistryRequest { method, path, body };
    ClusterServiceClient::new(channel(cluster, 0)).call_registry(request).await?;
    let token = current_token(delete_subject(token).await)?;
    assert_eq!(delete_subject(token).await?.into_inner().status, 200);
    Ok(())
}

#[tokio::test]
async fn concurrent_changes_of_one_topic_all_succeed() -> anyhow::Result<()> {
    let story = Story::begin(&[]).await?;
    let admin = story.client.admin();
    let changes = (1..=32).map(|hours| {
        let set = [("retention.ms".to_owned(), (hours * 3_600_000).to_string())].into();
        admin.alter_topic(TOPIC, TopicChange { set, ..Default::default() })
    });
    assert_eq!(try_join_all(changes).await?.len(), 32);
    Ok(())
}

#[tokio::test]
async fn a_malformed_token_is_rejected() -> anyhow::Result<()> {
    let story = Story::begin(&[]).await?;
    let mut request =
        Request::new(v1::DeleteTopicRequest { name: TOPIC.to_owned(), ..Default::default() });
    request.metadata_mut().insert(FENCING_TOKEN_HEADER, "-1".parse()?);
    let deleted = TopicServiceClient::new(channel(&story.cluster, 0)).delete_topic(request).await;
    assert!(deleted.expect_err("malformed").message().contains("must be a decimal number"));
    Ok(())
}
