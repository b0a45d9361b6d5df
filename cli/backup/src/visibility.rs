//! Checks that no ACL hides a topic or a group from a backup. Listings omit them without a trace.

use crate::error::BackupError;
use crate::selection::Selection;
use ottla_client::{Admin, v1};

/// In an ACL, all users or all resources.
const WILDCARD: &str = "*";

/// The most resources in one request.
const REQUEST_RESOURCES: usize = 1_000;

/// Passes if the user has selected topics, because such a backup does not claim to be complete.
pub(crate) async fn check(admin: &Admin, selection: &Selection) -> anyhow::Result<()> {
    if !selection.topics.is_empty() {
        return Ok(());
    }
    let mut denials = admin.list_acls().await?;
    denials.retain(|acl| acl.permission() == v1::AclPermission::Deny);
    let groups = selection.groups.is_empty().then_some((v1::ResourceKind::Group, "group"));
    for (kind, noun) in [(v1::ResourceKind::Topic, "topic")].into_iter().chain(groups) {
        // A right on the wildcard covers every name that no denial matches.
        let denied = denials.iter().filter(|acl| acl.kind() == kind).map(|acl| &*acl.name);
        let resource = |name: &str| v1::AclResource { kind: kind.into(), name: name.to_owned() };
        let resources = Vec::from_iter(denied.chain([WILDCARD]).map(resource));
        for chunk in resources.chunks(REQUEST_RESOURCES) {
            let caller = admin.describe_caller(chunk.to_vec()).await?;
            let describe = 1 << v1::AclOperation::Describe as u32;
            anyhow::ensure!(
                caller.rights.iter().all(|rights| rights & describe != 0),
                BackupError::MayBeHidden { kind: noun, user: caller.user }
            );
        }
    }
    Ok(())
}
