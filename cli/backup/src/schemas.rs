//! The schema registry accompanies the selected topics, because their records may need it.

use crate::error::BackupError;
use crate::plan::RestorePlan;
use ottla_client::{Client, NewTopic, v1::ErrorReason};
use ottla_proto::{SCHEMAS_TOPIC, TopicId};

impl RestorePlan {
    /// Leaves out the backup's registry if the cluster still has it. Fails if the cluster would not
    /// have it after the restore.
    pub async fn check_registry(&mut self, client: &Client) -> anyhow::Result<()> {
        let in_backup = self.manifest.topics.iter().find(|it| it.name == SCHEMAS_TOPIC);
        let has_others = self.topics.iter().any(|it| it.name != SCHEMAS_TOPIC);
        let Some(in_backup) = in_backup.filter(|_| has_others && !self.options.without_schemas)
        else {
            return Ok(());
        };
        let (admin, is_planned) = (client.admin(), self.options.new_name.is_none());
        let existing = admin.list_topics().await?.into_iter().find(|it| it.name == SCHEMAS_TOPIC);
        let problem = match existing {
            Some(it) if it.restore.is_some() && is_planned => return Ok(()),
            Some(it)
                if TopicId::from_wire(&it.topic_id)
                    .is_some_and(|id| id.to_string() == in_backup.topic_id) =>
            {
                self.topics.retain(|it| it.name != SCHEMAS_TOPIC);
                for group in &mut self.groups {
                    group.offsets.retain(|it| it.topic != SCHEMAS_TOPIC);
                }
                return Ok(());
            }
            Some(_) => format!(
                "the cluster has another schema registry (delete the topic {SCHEMAS_TOPIC} to replace it)"
            ),
            None if !is_planned => "--as does not restore the schema registry".to_owned(),
            None => {
                let name = SCHEMAS_TOPIC.to_owned();
                let topic = NewTopic { name, validate_only: true, ..NewTopic::default() };
                match admin.create_topic(topic).await {
                    Err(error) if error.is(ErrorReason::AccessDenied) => {
                        format!("the schema registry cannot be restored ({error})")
                    }
                    _ => return Ok(()),
                }
            }
        };
        Err(BackupError::Schemas(problem).into())
    }
}
