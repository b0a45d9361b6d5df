//! Users and ACLs. Who may change them is decided by the node that takes the call.

use super::draft::Draft;
use super::{AlterAcls, AlterUser, Expected, Reply};
use crate::records::{AclAdded, AclRemoved, DecoyKeyDrawn, FeatureLevel, UserChanged, UserDeleted};
use ottla_access::{ANYBODY, Acl, MAX_ACLS_AT_ONCE, Permission, User, check_user_name};
use ottla_proto::ApiError;
use ottla_proto::v1::ErrorReason;

/// Users of a cluster: each takes about 300 bytes in the image.
pub const MAX_USERS: usize = 10_000;

/// ACLs of a cluster: each takes about 200 bytes in the image, and as much for decisions.
pub const MAX_ACLS: usize = 100_000;

/// The removal of this many ACLs fits one entry of the metadata log.
const MAX_DELETED_ACLS: usize = 10_000;

/// Creates a user or changes it. One without a password and without rights of its own is
/// nothing to remember, and is deleted.
pub(super) fn alter_user(draft: &mut Draft, request: &AlterUser) -> Result<Reply, ApiError> {
    let AlterUser { name, expected, set, unset, superuser, decoy_key } = request;
    let access = &draft.image().access;
    let known = access.users().get(name);
    match (expected, known) {
        (Expected::New, Some(_)) => {
            let message = format!("user `{name}` already exists");
            return Err(ApiError::new(ErrorReason::UserAlreadyExists, message));
        }
        (Expected::Known, None) => return Err(unknown_user(name)),
        (_, None) if access.users().len() >= MAX_USERS => {
            let message = format!("the limit of {MAX_USERS} users is reached");
            return Err(ApiError::invalid(message));
        }
        _ => {}
    }
    check_user_name(name, !set.is_empty()).map_err(ApiError::invalid)?;
    let mut user = known.map(|user| User::clone(user)).unwrap_or_default();
    if known.is_none() && draft.image().feature_level >= FeatureLevel::SAFE_RECOVERY {
        user.created_at = Some(draft.image().offset.0);
    }
    user.credentials.retain(|mechanism, _| !unset.contains(mechanism));
    user.credentials.extend(set.clone());
    if !set.is_empty() && draft.image().feature_level >= FeatureLevel::LATEST_PASSWORD {
        let is_separate = set.len() < user.credentials.len();
        user.latest = set.keys().next().copied().filter(|_| is_separate);
    }
    user.superuser = superuser.unwrap_or(user.superuser);
    let loses_login =
        known.is_some_and(|it| !it.credentials.is_empty() && user.credentials.is_empty());
    if !user.superuser || loses_login {
        check_not_last_superuser(draft, name)?;
    }
    let (is_new, is_known) = (known.is_none_or(|known| **known != user), known.is_some());
    let is_anything = user.is_anything();
    if !is_anything && !is_known {
        let message = format!("user `{name}` must have a password or be a superuser");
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

/// Deletes a user. Its grants go too, because a later user with that name would inherit them. Its
/// denials stay, because certificates and tokens can still have the name.
pub(super) fn delete_user(
    draft: &mut Draft,
    name: &str,
    keep_acls: bool,
) -> Result<Reply, ApiError> {
    check_not_last_superuser(draft, name)?;
    let access = &draft.image().access;
    let is_removed = |acl: &&Acl| {
        !keep_acls && name != ANYBODY && acl.user == name && acl.permission == Permission::Allow
    };
    let grants = Vec::from_iter(access.acls().iter().map(|acl| &**acl).filter(is_removed).cloned());
    let (is_known, removed_acls) = (access.users().contains_key(name), grants.len());
    if !is_known && grants.is_empty() {
        return Err(unknown_user(name));
    }
    if removed_acls > MAX_DELETED_ACLS {
        return Err(ApiError::invalid(format!(
            "user `{name}` has more than {MAX_DELETED_ACLS} ACLs: remove them first"
        )));
    }
    for acl in grants {
        draft.push(AclRemoved { acl });
    }
    if is_known {
        draft.push(UserDeleted { name: name.to_owned() });
    }
    Ok(Reply::UserDeleted { removed_acls })
}

fn check_not_last_superuser(draft: &Draft, name: &str) -> Result<(), ApiError> {
    let superusers = draft.image().access.users().iter().filter(|(_, user)| user.superuser);
    if superusers.map(|(name, _)| name.as_str()).eq([name]) {
        return Err(ApiError::invalid(format!(
            "user `{name}` is the only superuser: create another one first"
        )));
    }
    Ok(())
}

fn unknown_user(name: &str) -> ApiError {
    ApiError::new(ErrorReason::UnknownUser, format!("user `{name}` does not exist"))
}

/// Adds ACLs that are not there, and removes those that are.
pub(super) fn alter_acls(draft: &mut Draft, request: &AlterAcls) -> Result<Reply, ApiError> {
    let AlterAcls { add, remove } = request;
    let asked = add.len() + remove.len();
    if asked > MAX_ACLS_AT_ONCE {
        return Err(ApiError::invalid(format!(
            "{asked} ACLs, expected at most {MAX_ACLS_AT_ONCE} per request"
        )));
    }
    add.iter().try_for_each(Acl::check_storable).map_err(ApiError::invalid)?;
    let mut after = draft.image().access.acls().clone();
    let before = after.len();
    remove.iter().for_each(|acl| drop(after.remove(acl)));
    after.extend(add.iter().cloned());
    // Earlier releases did not enforce the limit, so a cluster may already exceed it.
    if after.len() > before.max(MAX_ACLS) {
        return Err(ApiError::invalid(format!("a cluster can have at most {MAX_ACLS} ACLs")));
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::image::Image;
    use ottla_access::{Operation, Pattern, ResourceKind};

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
