//! Reads users, and reads and changes ACLs.

use crate::operation::{Call, Operation};
use ottla_access::{Acl, Ask, Because, MAX_ACLS_AT_ONCE, Permission, Resource};
use ottla_metadata::access_wire::{acl, acl_to_wire, operation, resource_kind, user};
use ottla_proto::{ApiError, v1};
use std::sync::Arc;

pub struct ListUsers {
    /// Whether this node's possibly stale metadata is enough.
    pub local: bool,
}

impl Operation for ListUsers {
    type Response = Vec<v1::User>;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        let image = call.broker.image(self.local, call.deadline).await?;
        Ok(image.access.users().iter().map(|(name, known)| user(name.clone(), known)).collect())
    }
}

pub struct ListAcls {
    /// Whether this node's possibly stale metadata is enough.
    pub local: bool,
}

impl Operation for ListAcls {
    type Response = Vec<Arc<Acl>>;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        let image = call.broker.image(self.local, call.deadline).await?;
        Ok(image.access.acls().iter().cloned().collect())
    }
}

impl Operation for v1::AlterAclsRequest {
    type Response = v1::AlterAclsResponse;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        for added in &self.add {
            acl(added.clone())?.validate().map_err(ApiError::invalid)?;
        }
        CreateAcls(self).execute(call).await
    }
}

/// Like Kafka, also accepts an `Allow` that can never match.
pub struct CreateAcls(pub v1::AlterAclsRequest);

impl Operation for CreateAcls {
    type Response = v1::AlterAclsResponse;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        call.broker.metadata.administer(self.0, call.deadline).await
    }
}

/// Deletes and returns the ACLs that match. An invalid filter is rejected only after authorization.
pub struct DeleteAcls<'a>(pub Result<&'a (dyn Fn(&Acl) -> bool + Sync), ApiError>);

impl Operation for DeleteAcls<'_> {
    type Response = Vec<Arc<Acl>>;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        let matches = self.0?;
        // A stale image would miss ACLs, and leave revoked permissions in force.
        let image = call.broker.metadata.current_image(call.deadline).await?;
        let matching: Vec<_> =
            image.access.acls().iter().filter(|acl| matches(acl)).cloned().collect();
        // Denials go last, so that a failure in between leaves no more access than before.
        let mut ordered = Vec::from_iter(&matching);
        ordered.sort_by_key(|acl| acl.permission == Permission::Deny);
        for chunk in ordered.chunks(MAX_ACLS_AT_ONCE) {
            let remove = chunk.iter().map(|acl| acl_to_wire(acl)).collect();
            call.run(v1::AlterAclsRequest { remove, ..Default::default() }).await?;
        }
        Ok(matching)
    }
}

impl Operation for v1::DescribeCallerRequest {
    type Response = v1::DescribeCallerResponse;

    async fn execute(
        self,
        Call { broker, context, deadline }: Call<'_>,
    ) -> Result<Self::Response, ApiError> {
        if self.resources.len() > MAX_ACLS_AT_ONCE {
            return Err(ApiError::invalid(format!(
                "a request may name {MAX_ACLS_AT_ONCE} resources"
            )));
        }
        let (image, principal) =
            (broker.metadata.current_image(deadline).await?, context.principal());
        let rights = |it: &v1::AclResource| {
            resource_kind(it.kind)
                .map(|kind| u32::from(context.rights(Resource { kind, name: &it.name }).bits()))
        };
        Ok(v1::DescribeCallerResponse {
            header: broker.header(),
            user: principal.name().to_owned(),
            host: principal.host().to_owned(),
            is_node: principal.is_node(),
            has_password: principal.password_user().is_some(),
            rights: self.resources.iter().map(rights).collect::<Result<_, _>>()?,
            feature_level: image.feature_level.0.into(),
        })
    }
}

/// The audit entry of a change, which names every ACL.
pub(crate) fn describe_change(request: &v1::AlterAclsRequest) -> String {
    let list = |acls: &[v1::Acl]| -> Vec<String> {
        let describe = |one: &v1::Acl| acl(one.clone()).map(|acl| acl.to_string());
        acls.iter().map(|one| describe(one).unwrap_or_else(|_| format!("{one:?}"))).collect()
    };
    format!(
        "AlterAclsRequest {{ add: {:?}, remove: {:?} }}",
        list(&request.add),
        list(&request.remove)
    )
}

impl Operation for v1::CheckAccessRequest {
    type Response = v1::CheckAccessResponse;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        let image = call.broker.metadata.current_image(call.deadline).await?;
        let kind = resource_kind(self.kind)?;
        let because = image.access.because(&Ask {
            user: &self.user,
            host: &self.host,
            operation: operation(self.operation)?,
            resource: Resource { kind, name: &self.name },
        });
        let acl = match &because {
            Because::Acl(acl) => Some(acl_to_wire(acl)),
            Because::Superuser | Because::NoAcl => None,
        };
        Ok(v1::CheckAccessResponse {
            header: call.broker.header(),
            allowed: because.is_allowed(),
            because: because.to_string(),
            acl,
        })
    }
}
