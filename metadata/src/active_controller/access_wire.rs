//! Converts users and ACLs between messages and the types that decide. Numbers are those of
//! Kafka's protocol on both sides.

use crate::controller::{AlterAcls, AlterUser, Command, Expected};
use ottla_access::scram::{Credential, Mechanism};
use ottla_access::{ANYBODY, Acl, Operation, Pattern, Permission, ResourceKind, User};
use ottla_proto::ApiError;
use ottla_proto::v1;

/// Length of the random key that the first user brings.
const DECOY_KEY_BYTES: usize = 32;

fn known<T>(what: &str, code: i32, of_code: impl Fn(i8) -> Option<T>) -> Result<T, ApiError> {
    let found = i8::try_from(code).ok().and_then(of_code);
    found.ok_or_else(|| ApiError::invalid(format!("{code} is not a valid {what}")))
}

fn mechanism(code: i32) -> Result<Mechanism, ApiError> {
    known("mechanism", code, Mechanism::of_code)
}

/// The operation with this number.
///
/// # Errors
/// There is none.
pub fn operation(code: i32) -> Result<Operation, ApiError> {
    known("operation", code, Operation::of_code)
}

/// The kind of resource with this number.
///
/// # Errors
/// There is none.
pub fn resource_kind(code: i32) -> Result<ResourceKind, ApiError> {
    known("kind of resource", code, ResourceKind::of_code)
}

pub(crate) fn alter_user(request: v1::AlterUserRequest) -> Result<Command, ApiError> {
    let password = |password: v1::ScramPassword| {
        let mechanism = mechanism(password.mechanism)?;
        let (salted, salt) = (&password.salted_password, &password.salt);
        let kept = Credential::of_salted(mechanism, salted, salt, password.iterations);
        Ok((mechanism, kept.map_err(ApiError::invalid)?))
    };
    let decoy_key: [u8; DECOY_KEY_BYTES] = rand::random();
    Ok(Command::AlterUser(AlterUser {
        expected: match request.expected() {
            v1::UserExpectation::Unspecified => Expected::Anything,
            v1::UserExpectation::New => Expected::New,
            v1::UserExpectation::Known => Expected::Known,
        },
        name: request.name,
        set: request.passwords.into_iter().map(password).collect::<Result<_, ApiError>>()?,
        unset: request.forget.into_iter().map(mechanism).collect::<Result<_, ApiError>>()?,
        superuser: request.superuser,
        decoy_key: decoy_key.to_vec().into(),
    }))
}

/// A user without what is kept of its passwords.
#[must_use]
pub fn user(name: String, user: &User) -> v1::User {
    let credential = |(mechanism, credential): (&Mechanism, &Credential)| v1::ScramCredential {
        mechanism: *mechanism as i32,
        iterations: credential.iterations,
    };
    let credentials = user.credentials.iter().map(credential).collect();
    v1::User { name, superuser: user.superuser, credentials }
}

pub(crate) fn alter_acls(request: v1::AlterAclsRequest) -> Result<Command, ApiError> {
    let acls = |acls: Vec<v1::Acl>| acls.into_iter().map(acl).collect::<Result<_, _>>();
    Ok(Command::AlterAcls(AlterAcls { add: acls(request.add)?, remove: acls(request.remove)? }))
}

/// Converts an ACL from a message.
///
/// # Errors
/// It has an unknown number.
pub fn acl(acl: v1::Acl) -> Result<Acl, ApiError> {
    Ok(Acl {
        kind: resource_kind(acl.kind)?,
        name: acl.name,
        pattern: match acl.pattern {
            0 => Pattern::Literal,
            code => known("pattern", code, Pattern::of_code)?,
        },
        user: acl.user,
        host: if acl.host.is_empty() { ANYBODY.to_owned() } else { acl.host },
        operation: operation(acl.operation)?,
        permission: known("permission", acl.permission, Permission::of_code)?,
    })
}

/// An ACL as a message.
#[must_use]
pub fn acl_to_wire(acl: &Acl) -> v1::Acl {
    v1::Acl {
        kind: acl.kind.code().into(),
        name: acl.name.clone(),
        pattern: acl.pattern.code().into(),
        user: acl.user.clone(),
        host: acl.host.clone(),
        operation: acl.operation.code().into(),
        permission: acl.permission.code().into(),
    }
}
