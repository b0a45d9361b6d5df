//! ACLs, for Kafka's own tools.

use super::errors::code;
use super::{Call, Kafka, deadline};
use ottla_access::{ANYBODY, Acl, Operation, Pattern, Permission, Resource, ResourceKind};
use ottla_kafka::ErrorCode;
use ottla_kafka::messages::*;
use ottla_metadata::access_wire::acl_to_wire;
use ottla_proto::ApiError;
use ottla_proto::v1::{self, ErrorReason as R};
use std::collections::BTreeMap;
use std::sync::Arc;

/// How long a change may take.
const WITHIN_MS: i32 = 10_000;

/// The only type of principals here.
const USER: &str = "User:";

/// Kafka's numbers for any value, and for any pattern that fits a name.
const ANY: i8 = 1;
const MATCH: i8 = 2;

impl Kafka {
    pub(super) async fn describe_acls(
        &self,
        call: &Call,
        request: DescribeAclsRequest,
    ) -> DescribeAclsResponse {
        let filter = AclsFilter {
            resource_type: request.resource_type,
            resource_name: request.resource_name,
            pattern_type: request.pattern_type,
            principal: request.principal,
            host: request.host,
            operation: request.operation,
            permission_type: request.permission_type,
        };
        let allowed = call.caller.may(Operation::Describe, Resource::CLUSTER);
        let found = match allowed.and_then(|()| self.matching(&filter)) {
            Ok(found) => found,
            Err(error) => {
                return DescribeAclsResponse {
                    error_code: code(&error),
                    error_message: Some(error.message),
                    ..Default::default()
                };
            }
        };
        let mut resources: BTreeMap<(i8, String, i8), Vec<AclDescription>> = BTreeMap::new();
        for acl in found {
            let resource = (acl.kind.code(), acl.name.clone(), acl.pattern.code());
            resources.entry(resource).or_default().push(AclDescription {
                principal: format!("{USER}{}", acl.user),
                host: acl.host.clone(),
                operation: acl.operation.code(),
                permission_type: acl.permission.code(),
            });
        }
        let resource = |((resource_type, resource_name, pattern_type), acls)| AclsOfResource {
            resource_type,
            resource_name,
            pattern_type,
            acls,
        };
        let resources = resources.into_iter().map(resource).collect();
        DescribeAclsResponse { resources, ..Default::default() }
    }

    pub(super) async fn create_acls(
        &self,
        call: &Call,
        request: CreateAclsRequest,
    ) -> CreateAclsResponse {
        let mut acls = Vec::new();
        let mut results: Vec<Option<ApiError>> = Vec::new();
        for creation in request.creations {
            results.push(created(creation).map(|acl| acls.push(acl_to_wire(&acl))).err());
        }
        let add = v1::AlterAclsRequest { add: acls, ..Default::default() };
        let done = self.context.administer_for(&call.caller, add, deadline(WITHIN_MS)).await.err();
        let result = |error: Option<ApiError>| {
            let error = done.clone().or(error);
            AclCreationResult {
                error_code: error.as_ref().map_or(ErrorCode::None, code),
                error_message: error.map(|error| error.message),
            }
        };
        CreateAclsResponse {
            throttle_time_ms: 0,
            results: results.into_iter().map(result).collect(),
        }
    }

    pub(super) async fn delete_acls(
        &self,
        call: &Call,
        request: DeleteAclsRequest,
    ) -> DeleteAclsResponse {
        let mut filter_results = Vec::new();
        for filter in request.filters {
            let deleted = self.delete_matching(call, &filter).await;
            let error = deleted.as_ref().err();
            filter_results.push(AclsFilterResult {
                error_code: error.map_or(ErrorCode::None, code),
                error_message: error.map(|error| error.message.clone()),
                matching_acls: deleted
                    .unwrap_or_default()
                    .iter()
                    .map(|acl| matching(acl))
                    .collect(),
            });
        }
        DeleteAclsResponse { throttle_time_ms: 0, filter_results }
    }

    async fn delete_matching(
        &self,
        call: &Call,
        filter: &AclsFilter,
    ) -> Result<Vec<Arc<Acl>>, ApiError> {
        call.caller.may(Operation::Alter, Resource::CLUSTER)?;
        // A stale image would miss ACLs, and leave rights in force that the caller revoked.
        self.context.metadata.current_image(deadline(WITHIN_MS)).await?;
        let found = self.matching(filter)?;
        let remove = found.iter().map(|acl| acl_to_wire(acl)).collect();
        let remove = v1::AlterAclsRequest { remove, ..Default::default() };
        self.context.administer_for(&call.caller, remove, deadline(WITHIN_MS)).await?;
        Ok(found)
    }

    fn matching(&self, filter: &AclsFilter) -> Result<Vec<Arc<Acl>>, ApiError> {
        let is_known = |code: i8, known: bool| code == ANY || known;
        if !is_known(filter.resource_type, ResourceKind::of_code(filter.resource_type).is_some())
            || !is_known(filter.operation, Operation::of_code(filter.operation).is_some())
            || !is_known(
                filter.permission_type,
                Permission::of_code(filter.permission_type).is_some(),
            )
            || !matches!(filter.pattern_type, ANY..=4)
        {
            let message = "the filter has a number that is not known here";
            return Err(ApiError::new(R::InvalidRequest, message));
        }
        let image = self.image();
        Ok(image.access.acls().iter().filter(|acl| fits(filter, acl)).cloned().collect())
    }
}

fn fits(filter: &AclsFilter, acl: &Acl) -> bool {
    let is = |wanted: i8, code: i8| wanted == ANY || wanted == code;
    let is_named =
        |wanted: &Option<String>, name: &str| wanted.as_ref().is_none_or(|wanted| wanted == name);
    let is_about = match (filter.pattern_type, &filter.resource_name) {
        (MATCH, Some(name)) => match acl.pattern {
            Pattern::Literal => acl.name == ANYBODY || acl.name == *name,
            Pattern::Prefixed => name.starts_with(&acl.name),
        },
        (MATCH, None) => true,
        (pattern, name) => is(pattern, acl.pattern.code()) && is_named(name, &acl.name),
    };
    is_about
        && is(filter.resource_type, acl.kind.code())
        && is(filter.operation, acl.operation.code())
        && is(filter.permission_type, acl.permission.code())
        && is_named(&filter.principal, &format!("{USER}{}", acl.user))
        && is_named(&filter.host, &acl.host)
}

fn created(creation: AclCreation) -> Result<Acl, ApiError> {
    let unknown =
        |what: &str| ApiError::new(R::InvalidRequest, format!("{what} is not known here"));
    let user = creation.principal.strip_prefix(USER);
    Ok(Acl {
        kind: ResourceKind::of_code(creation.resource_type).ok_or_else(|| unknown("the type"))?,
        name: creation.resource_name,
        pattern: Pattern::of_code(creation.pattern_type).ok_or_else(|| unknown("the pattern"))?,
        user: user.ok_or_else(|| unknown("a principal other than `User:…`"))?.to_owned(),
        host: creation.host,
        operation: Operation::of_code(creation.operation)
            .ok_or_else(|| unknown("the operation"))?,
        permission: Permission::of_code(creation.permission_type)
            .ok_or_else(|| unknown("the permission"))?,
    })
}

fn matching(acl: &Acl) -> MatchingAcl {
    MatchingAcl {
        resource_type: acl.kind.code(),
        resource_name: acl.name.clone(),
        pattern_type: acl.pattern.code(),
        principal: format!("{USER}{}", acl.user),
        host: acl.host.clone(),
        operation: acl.operation.code(),
        permission_type: acl.permission.code(),
        ..MatchingAcl::default()
    }
}
