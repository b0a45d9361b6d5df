//! Users and ACLs. Who may change them is decided by the node that takes the call.

use super::draft::Draft;
use super::{AlterAcls, AlterUser, Expected, Reply};
use crate::records::{AclAdded, AclRemoved, DecoyKeyDrawn, UserChanged, UserDeleted};
use ottla_access::{ANYBODY, Acl, Pattern, User, check_user_name};
use ottla_proto::ApiError;
use ottla_proto::v1::ErrorReason;

/// Users of a cluster: each takes about 300 bytes in the image.
pub const MAX_USERS: usize = 10_000;

/// ACLs of a cluster: each takes about 200 bytes in the image, and as much for decisions.
pub const MAX_ACLS: usize = 100_000;

/// ACLs that one request adds and removes.
pub const MAX_ACLS_AT_ONCE: usize = 1000;

/// Longest name in an ACL, of a resource or a host.
const MAX_ACL_NAME_BYTES: usize = 255;

/// Creates a user or changes it. One without a password and without rights of its own is
/// nothing to remember, and is deleted.
pub(super) fn alter_user(draft: &mut Draft, request: &AlterUser) -> Result<Reply, ApiError> {
    let AlterUser { name, expected, set, unset, superuser, decoy_key } = request;
    let access = &draft.image().access;
    let known = access.users().get(name);
    match (expected, known) {
        (Expected::New, Some(_)) => {
            let message = format!("there is a user `{name}` already");
            return Err(ApiError::new(ErrorReason::UserAlreadyExists, message));
        }
        (Expected::Known, None) => return Err(unknown_user(name)),
        (_, None) => {
            check_user_name(name).map_err(ApiError::invalid)?;
            if access.users().len() >= MAX_USERS {
                return Err(ApiError::invalid(format!(
                    "there are {MAX_USERS} users, which is the most"
                )));
            }
        }
        _ => {}
    }
    let mut user = known.map(|user| User::clone(user)).unwrap_or_default();
    user.credentials.retain(|mechanism, _| !unset.contains(mechanism));
    user.credentials.extend(set.clone());
    user.superuser = superuser.unwrap_or(user.superuser);
    let (is_new, is_known) = (known.is_none_or(|known| **known != user), known.is_some());
    let is_anything = user.is_anything();
    if !is_anything && !is_known {
        let message = format!("`{name}` has no password and is no superuser: nothing to remember");
        return Err(ApiError::invalid(message));
    }
    let draws = access.decoy_key().is_none() && is_anything;
    if draws {
        draft.push(DecoyKeyDrawn { key: decoy_key.clone() });
    }
    if !is_anything {
        draft.push(UserDeleted { name: name.clone() });
    } else if is_new {
        draft.push(UserChanged { name: name.clone(), user: user.clone() });
    }
    Ok(Reply::UserAltered { name: name.clone(), user })
}

pub(super) fn delete_user(draft: &mut Draft, name: &str) -> Result<Reply, ApiError> {
    if !draft.image().access.users().contains_key(name) {
        return Err(unknown_user(name));
    }
    draft.push(UserDeleted { name: name.to_owned() });
    Ok(Reply::UserDeleted)
}

fn unknown_user(name: &str) -> ApiError {
    ApiError::new(ErrorReason::UnknownUser, format!("there is no user `{name}`"))
}

/// Adds ACLs that are not there, and removes those that are.
pub(super) fn alter_acls(draft: &mut Draft, request: &AlterAcls) -> Result<Reply, ApiError> {
    let AlterAcls { add, remove } = request;
    let asked = add.len() + remove.len();
    if asked > MAX_ACLS_AT_ONCE {
        return Err(ApiError::invalid(format!(
            "{asked} ACLs, expected at most {MAX_ACLS_AT_ONCE} at once"
        )));
    }
    add.iter().try_for_each(check)?;
    let mut after = draft.image().access.acls().clone();
    let before = after.len();
    remove.iter().for_each(|acl| drop(after.remove(acl)));
    after.extend(add.iter().cloned());
    // Earlier releases did not enforce the limit, so a cluster may already exceed it.
    if after.len() > before.max(MAX_ACLS) {
        return Err(ApiError::invalid(format!("a cluster has at most {MAX_ACLS} ACLs")));
    }
    let (mut added, mut removed) = (0, 0);
    for acl in remove {
        if draft.image().access.acls().contains(acl) {
            draft.push(AclRemoved { acl: acl.clone() });
            removed += 1;
        }
    }
    for acl in add {
        if !draft.image().access.acls().contains(acl) {
            draft.push(AclAdded { acl: acl.clone() });
            added += 1;
        }
    }
    Ok(Reply::AclsAltered { added, removed })
}

fn check(acl: &Acl) -> Result<(), ApiError> {
    let fits = |name: &str| !name.is_empty() && name.len() <= MAX_ACL_NAME_BYTES;
    if ![&acl.name, &acl.host, &acl.user].into_iter().all(|name| fits(name)) {
        let message = format!("an ACL has names of 1 to {MAX_ACL_NAME_BYTES} bytes, or `*`");
        return Err(ApiError::invalid(message));
    }
    if acl.pattern == Pattern::Prefixed && acl.name == ANYBODY {
        let message = "no name begins with `*`: for all of a kind the pattern is literal";
        return Err(ApiError::invalid(message));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::image::Image;
    use ottla_access::{Operation, Permission, ResourceKind};

    #[test]
    fn a_cluster_has_a_limited_number_of_acls() {
        let acl = |number: usize| Acl {
            kind: ResourceKind::Topic,
            name: number.to_string(),
            pattern: Pattern::Literal,
            user: "alice".to_owned(),
            host: ANYBODY.to_owned(),
            operation: Operation::Read,
            permission: Permission::Allow,
        };
        let mut image = Image::default();
        for number in 0..MAX_ACLS {
            image.access.add(acl(number));
        }
        let alter = |add, remove| alter_acls(&mut Draft::on(&image), &AlterAcls { add, remove });
        let error = alter(vec![acl(MAX_ACLS)], vec![]).expect_err("one too many");
        assert_eq!(error.reason, ErrorReason::InvalidRequest);
        alter(vec![acl(0)], vec![]).expect("it exists already");
        alter(vec![acl(MAX_ACLS)], vec![acl(0)]).expect("it replaces another");
    }
}
