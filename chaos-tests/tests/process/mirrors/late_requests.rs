//! Changes of mirrors that their client has abandoned.

use super::{MIRROR, Side, TOPIC};
use crate::late_requests::administration::fenced;
use crate::late_requests::tokens::current_token;
use ottla_proto::v1::mirror_service_client::MirrorServiceClient;
use ottla_proto::v1::topic_service_client::TopicServiceClient;
use ottla_proto::v1::{self, MirrorState};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn late_requests_neither_promote_a_mirror_nor_delete_its_topic() -> anyhow::Result<()> {
    let (mut source, target) =
        tokio::try_join!(Box::pin(Side::start(1)), Box::pin(Side::start(3)))?;
    source.cluster.create_topic(TOPIC, 1, &[]).await?;
    source.write(TOPIC, 0, &["a"]).await?;
    let channel = |node: usize| target.cluster.nodes()[node].channel().expect("a channel");
    let delete = async |token| {
        let request = v1::DeleteTopicRequest { name: TOPIC.to_owned(), ..Default::default() };
        TopicServiceClient::new(channel(0)).delete_topic(fenced(request, token)).await
    };
    let before_the_copy = current_token(delete(0).await)?;
    target.mirror(&source, v1::MirrorOptions::default()).await?;
    target.await_values(TOPIC, 0, "0=a").await?;

    let promote = async |node, token| {
        let request = v1::PromoteMirrorRequest { name: MIRROR.to_owned(), ..Default::default() };
        MirrorServiceClient::new(channel(node)).promote_mirror(fenced(request, token)).await
    };
    // Two of the nodes forward the promotion to the controller's.
    for node in 0..3 {
        let token = current_token(promote(node, 0).await)?;
        source.cluster.node(1).pause()?;
        let overrule = async {
            target.set_paused(false).await?;
            source.cluster.node(1).resume()
        };
        let (promoted, overruled) = tokio::join!(promote(node, token), overrule);
        overruled?;
        current_token(promoted)?;
        target.await_state(MirrorState::Copying).await?;
    }
    target.promote(false).await?;
    current_token(delete(before_the_copy).await).map(drop)
}
