//! Maps the registry's rights to ACLs. The subjects `T-key` and `T-value` follow the topic `T`, and any
//! other subject follows the topic with its name.

use crate::RequestContext;
use crate::auth::Permission;
use ottla_access::{Operation, Resource};
use ottla_metadata::image::Image;
use ottla_proto::ApiError;
use ottla_schemas::registry::{Caller, Right};
use parking_lot::Mutex;
use std::sync::Arc;

pub(super) struct RegistryCaller {
    pub(super) context: RequestContext,
    pub(super) image: Arc<Image>,
    pub(super) denial: Mutex<Option<ApiError>>,
}

impl RegistryCaller {
    fn permission<'a>(&self, right: Right<'a>) -> Permission<'a> {
        let on = |operation, subject: &'a str| {
            Permission::On(
                operation,
                Resource::topic(ottla_schemas::subject_topic(subject).unwrap_or(subject)),
            )
        };
        match right {
            Right::Read(subject) => {
                let mut others = [Operation::Write, Operation::DescribeConfigs]
                    .into_iter()
                    .map(|it| on(it, subject));
                others.find(|it| self.allows(it)).unwrap_or(on(Operation::Read, subject))
            }
            // Otherwise a producer could register a schema that accepts everything.
            Right::AddVersion(subject) if self.is_validating(subject) => {
                on(Operation::AlterConfigs, subject)
            }
            Right::Register(subject) | Right::AddVersion(subject) => on(Operation::Write, subject),
            Right::Delete(subject) => on(Operation::Delete, subject),
            Right::Configure(subject) => on(Operation::AlterConfigs, subject),
            Right::Administer => Permission::cluster(Operation::Alter),
        }
    }

    /// Whether a topic checks its records against the subject.
    fn is_validating(&self, subject: &str) -> bool {
        let topic =
            ottla_schemas::subject_topic(subject).and_then(|it| self.image.topic_by_name(it));
        topic.is_some_and(|topic| topic.config.validates_subject(subject))
    }

    fn allows(&self, permission: &Permission<'_>) -> bool {
        self.context.authorizer.missing(self.context.principal(), permission).is_none()
    }
}

impl Caller for RegistryCaller {
    fn has(&self, right: Right<'_>) -> bool {
        !self.context.authorizer.is_enforced() || self.allows(&self.permission(right))
    }

    fn require(&self, right: Right<'_>) -> Result<(), String> {
        self.context
            .authorize(&self.permission(right))
            .map_err(|error| self.denial.lock().insert(error).message.clone())
    }
}
