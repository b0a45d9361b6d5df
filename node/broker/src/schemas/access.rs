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
            Right::Register(subject) => on(Operation::Write, subject),
            Right::Delete(subject) => on(Operation::Delete, subject),
            Right::Configure(subject) => on(Operation::AlterConfigs, subject),
            Right::Administer => Permission::cluster(Operation::Alter),
        }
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
