//! Maps the registry's rights to ACLs. The subjects `T-key` and `T-value` follow the topic `T`, and any
//! other subject follows the topic with its name.

use crate::RequestContext;
use crate::auth::Permission;
use ottla_access::{Operation, Resource};
use ottla_proto::ApiError;
use ottla_schemas::registry::{Caller, Right};
use parking_lot::Mutex;

pub(super) struct RegistryCaller {
    pub(super) context: RequestContext,
    pub(super) denial: Mutex<Option<ApiError>>,
}

impl RegistryCaller {
    fn permission<'a>(&self, right: Right<'a>) -> Permission<'a> {
        let (operation, subject) = match right {
            Right::Read(subject) if self.allows(Right::Register(subject)) => {
                (Operation::Write, subject)
            }
            Right::Read(subject) => (Operation::Read, subject),
            Right::Register(subject) => (Operation::Write, subject),
            Right::Delete(subject) => (Operation::Delete, subject),
            Right::Configure(subject) => (Operation::AlterConfigs, subject),
            Right::Administer => return Permission::cluster(Operation::Alter),
        };
        let topic = ottla_schemas::subject_topic(subject);
        Permission::On(operation, Resource::topic(topic.unwrap_or(subject)))
    }

    fn allows(&self, right: Right<'_>) -> bool {
        self.context.authorizer.missing(self.context.principal(), &self.permission(right)).is_none()
    }
}

impl Caller for RegistryCaller {
    fn has(&self, right: Right<'_>) -> bool {
        !self.context.authorizer.is_enforced() || self.allows(right)
    }

    fn require(&self, right: Right<'_>) -> Result<(), String> {
        self.context
            .authorize(&self.permission(right))
            .map_err(|error| self.denial.lock().insert(error).message.clone())
    }
}
