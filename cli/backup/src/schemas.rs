//! The schema registry accompanies the selected topics, because their records may need it.

use crate::manifest::TopicEntry;
use crate::plan::RestorePlan;
use crate::progress::Progress;
use ottla_client::{Client, NewTopic, v1::ErrorReason};
use ottla_proto::{SCHEMAS_TOPIC, TopicId};

impl RestorePlan {
    /// Leaves out the registry if the cluster has one, or if the user may not restore it.
    pub async fn check_registry(
        &mut self,
        client: &Client,
        progress: &dyn Progress,
    ) -> anyhow::Result<()> {
        let Some(index) = self
            .topics
            .iter()
            .position(|it| it.name == SCHEMAS_TOPIC)
            .filter(|_| self.topics.len() > 1)
        else {
            return Ok(());
        };
        let (admin, TopicEntry { topic_id, .. }) = (client.admin(), &self.topics[index]);
        let existing = admin.list_topics().await?.into_iter().find(|it| it.name == SCHEMAS_TOPIC);
        match existing {
            Some(it) if it.restore.is_some() => return Ok(()),
            Some(it)
                if TopicId::from_wire(&it.topic_id)
                    .is_some_and(|id| id.to_string() == *topic_id) => {}
            Some(_) => {
                let problem = "the cluster has another schema registry, in which the ids of the restored records may mean other schemas";
                anyhow::ensure!(
                    !self.options.selection.topics.is_empty(),
                    "{problem}. To keep it, name the topics to restore with --topic; to replace it, delete the topic {SCHEMAS_TOPIC}"
                );
                progress.warn(format!("schemas are not restored: {problem}"));
            }
            None => {
                let topic = NewTopic {
                    name: SCHEMAS_TOPIC.to_owned(),
                    validate_only: true,
                    ..NewTopic::default()
                };
                match admin.create_topic(topic).await {
                    Err(error) if error.is(ErrorReason::AccessDenied) => {
                        progress.warn(format!("schemas are not restored: {error}"))
                    }
                    _ => return Ok(()),
                }
            }
        }
        self.topics.remove(index);
        self.groups
            .iter_mut()
            .for_each(|group| group.offsets.retain(|it| it.topic != SCHEMAS_TOPIC));
        Ok(())
    }
}
