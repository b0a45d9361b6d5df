//! Logins, users and ACLs.

use crate::ErrorCode;
use bytes::Bytes;

/// DeleteAcls selects ACLs with the same fields as DescribeAcls.
pub type AclsFilter = DescribeAclsRequest;

structures! {
    SaslHandshakeRequest {
        mechanism: String,
    }
    SaslHandshakeResponse {
        error_code: ErrorCode,
        mechanisms: Vec<String>,
    }
    SaslAuthenticateRequest {
        auth_bytes: Bytes,
    }
    SaslAuthenticateResponse {
        error_code: ErrorCode,
        error_message: Option<String>,
        auth_bytes: Bytes,
        /// 0: the client need not log in again.
        session_lifetime_ms: i64 [1..],
    }

    DescribeAclsRequest {
        resource_type: i8,
        /// Null: any.
        resource_name: Option<String>,
        pattern_type: i8 [1..] = 3,
        principal: Option<String>,
        host: Option<String>,
        operation: i8,
        permission_type: i8,
    }
    DescribeAclsResponse {
        throttle_time_ms: i32,
        error_code: ErrorCode,
        error_message: Option<String>,
        resources: Vec<AclsOfResource>,
    }
    AclsOfResource {
        resource_type: i8,
        resource_name: String,
        pattern_type: i8 [1..] = 3,
        acls: Vec<AclDescription>,
    }
    AclDescription {
        /// Its type and its name, as in `User:alice`.
        principal: String,
        host: String,
        operation: i8,
        permission_type: i8,
    }

    CreateAclsRequest {
        creations: Vec<AclCreation>,
    }
    AclCreation {
        resource_type: i8,
        resource_name: String,
        pattern_type: i8 [1..] = 3,
        principal: String,
        host: String,
        operation: i8,
        permission_type: i8,
    }
    CreateAclsResponse {
        throttle_time_ms: i32,
        results: Vec<AclCreationResult>,
    }
    AclCreationResult {
        error_code: ErrorCode,
        error_message: Option<String>,
    }

    DeleteAclsRequest {
        filters: Vec<DescribeAclsRequest>,
    }
    DeleteAclsResponse {
        throttle_time_ms: i32,
        filter_results: Vec<AclsFilterResult>,
    }
    AclsFilterResult {
        error_code: ErrorCode,
        error_message: Option<String>,
        matching_acls: Vec<MatchingAcl>,
    }
    MatchingAcl {
        error_code: ErrorCode,
        error_message: Option<String>,
        resource_type: i8,
        resource_name: String,
        pattern_type: i8 [1..] = 3,
        principal: String,
        host: String,
        operation: i8,
        permission_type: i8,
    }

    DescribeUserScramCredentialsRequest {
        /// Null: all.
        users: Option<Vec<UserName>>,
    }
    UserName {
        name: String,
    }
    DescribeUserScramCredentialsResponse {
        throttle_time_ms: i32,
        error_code: ErrorCode,
        error_message: Option<String>,
        results: Vec<DescribedUser>,
    }
    DescribedUser {
        user: String,
        error_code: ErrorCode,
        error_message: Option<String>,
        credential_infos: Vec<CredentialInfo>,
    }
    CredentialInfo {
        mechanism: i8,
        iterations: i32,
    }

    AlterUserScramCredentialsRequest {
        deletions: Vec<ScramCredentialDeletion>,
        upsertions: Vec<ScramCredentialUpsertion>,
    }
    ScramCredentialDeletion {
        name: String,
        mechanism: i8,
    }
    ScramCredentialUpsertion {
        name: String,
        mechanism: i8,
        iterations: i32,
        salt: Bytes,
        salted_password: Bytes,
    }
    AlterUserScramCredentialsResponse {
        throttle_time_ms: i32,
        results: Vec<AlteredUser>,
    }
    AlteredUser {
        user: String,
        error_code: ErrorCode,
        error_message: Option<String>,
    }
}
