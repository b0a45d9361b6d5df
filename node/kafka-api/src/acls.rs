//! The ACL admin APIs.

use super::Handler;
use super::errors::{code_and_message, failed};
use ottla_access::{ANYBODY, Acl, MAX_ACLS_AT_ONCE, Operation, Pattern, Permission, ResourceKind};
use ottla_broker::admin::{CreateAcls, DeleteAcls, ListAcls, acl_to_wire};
use ottla_kafka::messages::*;
use ottla_proto::ApiError;
use ottla_proto::v1;
use std::collections::BTreeMap;

/// The only supported principal type.
const USER: &str = "User:";

/// Kafka's filter codes for any value, and for any pattern that matches a name.
const ANY: i8 = 1;
const MATCH: i8 = 2;

impl Handler {
    pub(super) async fn describe_acls(&self, filter: DescribeAclsRequest) -> DescribeAclsResponse {
        let found = match self
            .call(ListAcls { local: true })
            .await
            .and_then(|all| validate(&filter).map(|()| all))
        {
            Ok(all) => all.into_iter().filter(|acl| matches_filter(&filter, acl)),
            Err(error) => return failed!(DescribeAclsResponse, error),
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

    pub(super) async fn create_acls(&self, request: CreateAclsRequest) -> CreateAclsResponse {
        let (mut creations, mut results) = (request.creations.into_iter().peekable(), Vec::new());
        while creations.peek().is_some() {
            let acls: Vec<_> = creations.by_ref().take(MAX_ACLS_AT_ONCE).map(created).collect();
            let add = acls.iter().flatten().map(acl_to_wire).collect();
            let failed = self
                .call(CreateAcls(v1::AlterAclsRequest { add, ..Default::default() }))
                .await
                .err();
            results.extend(acls.into_iter().map(|acl| {
                let (error_code, error_message) =
                    code_and_message(failed.clone().or_else(|| Some(self.rejected(acl.err()?))));
                AclCreationResult { error_code, error_message }
            }));
        }
        CreateAclsResponse { throttle_time_ms: 0, results }
    }

    pub(super) async fn delete_acls(&self, request: DeleteAclsRequest) -> DeleteAclsResponse {
        let mut filter_results = Vec::new();
        for filter in request.filters {
            let matches = |acl: &Acl| matches_filter(&filter, acl);
            let deleted = self.call(DeleteAcls(validate(&filter).map(|()| &matches as _))).await;
            let matching_acls = deleted.iter().flatten().map(|acl| matching(acl)).collect();
            let (error_code, error_message) = code_and_message(deleted.err());
            filter_results.push(AclsFilterResult { error_code, error_message, matching_acls });
        }
        DeleteAclsResponse { throttle_time_ms: 0, filter_results }
    }
}

fn validate(filter: &AclsFilter) -> Result<(), ApiError> {
    let is_known = |code: i8, known: bool| code == ANY || known;
    if !is_known(filter.resource_type, ResourceKind::of_code(filter.resource_type).is_some())
        || !is_known(filter.operation, Operation::of_code(filter.operation).is_some())
        || !is_known(filter.permission_type, Permission::of_code(filter.permission_type).is_some())
        || !matches!(filter.pattern_type, ANY..=4)
    {
        let message = "the filter contains an unknown enum value";
        return Err(ApiError::invalid(message));
    }
    Ok(())
}

fn matches_filter(filter: &AclsFilter, acl: &Acl) -> bool {
    let is = |expected: i8, code: i8| expected == ANY || expected == code;
    let is_named = |expected: &Option<String>, name: &str| {
        expected.as_ref().is_none_or(|expected| expected == name)
    };
    let matches_resource = match (filter.pattern_type, &filter.resource_name) {
        (MATCH, Some(name)) => match acl.pattern {
            Pattern::Literal => acl.name == ANYBODY || acl.name == *name,
            Pattern::Prefixed => name.starts_with(&acl.name),
        },
        (MATCH, None) => true,
        (pattern, name) => is(pattern, acl.pattern.code()) && is_named(name, &acl.name),
    };
    matches_resource
        && is(filter.resource_type, acl.kind.code())
        && is(filter.operation, acl.operation.code())
        && is(filter.permission_type, acl.permission.code())
        && is_named(&filter.principal, &format!("{USER}{}", acl.user))
        && is_named(&filter.host, &acl.host)
}

fn created(creation: AclCreation) -> Result<Acl, ApiError> {
    let unknown = |what: &str| ApiError::invalid(format!("{what} is not supported"));
    let user = creation.principal.strip_prefix(USER);
    let acl = Acl {
        kind: ResourceKind::of_code(creation.resource_type).ok_or_else(|| unknown("the type"))?,
        name: creation.resource_name,
        pattern: Pattern::of_code(creation.pattern_type).ok_or_else(|| unknown("the pattern"))?,
        user: user.ok_or_else(|| unknown("a principal other than `User:…`"))?.to_owned(),
        host: creation.host,
        operation: Operation::of_code(creation.operation)
            .ok_or_else(|| unknown("the operation"))?,
        permission: Permission::of_code(creation.permission_type)
            .ok_or_else(|| unknown("the permission"))?,
    };
    acl.check_storable().map(|()| acl).map_err(ApiError::invalid)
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
