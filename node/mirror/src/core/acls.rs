//! Decides which ACLs to add and remove, so that they follow the source's.

use ottla_access::{Acl, Operation, Pattern, Permission, ResourceKind};
use ottla_kafka::messages::{AclDescription, AclsOfResource};
use ring::digest::{SHA256, digest};
use std::collections::BTreeSet;

#[derive(Debug, Default)]
pub(crate) struct Translated {
    pub(crate) acls: BTreeSet<Acl>,
    /// Grants that cannot be expressed here, a sentence each.
    pub(crate) skipped: Vec<String>,
}

/// Fails on a denial that cannot be expressed: the grants alone would allow too much.
pub(crate) fn translate(resources: &[AclsOfResource]) -> Result<Translated, String> {
    let mut translated = Translated::default();
    for resource in resources {
        // Delegation tokens and their owners do not exist here.
        let Some(kind) = ResourceKind::of_code(resource.resource_type) else { continue };
        for entry in &resource.acls {
            let (principal, name) = (&entry.principal, &resource.resource_name);
            let describe = |cause| format!("the ACL of {principal:?} on {kind} {name:?} ({cause})");
            match convert(kind, resource, entry) {
                Ok(acl) => drop(translated.acls.insert(acl)),
                Err(cause) if entry.permission_type == Permission::Allow.code() => {
                    translated.skipped.push(format!("{} is not copied", describe(cause)));
                }
                Err(cause) => {
                    let denial = describe(cause);
                    return Err(format!("no ACL is copied, because {denial} denies access"));
                }
            }
        }
    }
    Ok(translated)
}

fn convert(
    kind: ResourceKind,
    resource: &AclsOfResource,
    entry: &AclDescription,
) -> Result<Acl, String> {
    let user = entry.principal.strip_prefix("User:").ok_or("only users are supported")?;
    let acl = Acl {
        kind,
        name: resource.resource_name.clone(),
        pattern: Pattern::of_code(resource.pattern_type).ok_or("unknown pattern type")?,
        user: user.to_owned(),
        host: entry.host.clone(),
        operation: Operation::of_code(entry.operation).ok_or("unknown operation")?,
        permission: Permission::of_code(entry.permission_type).ok_or("unknown permission")?,
    };
    acl.validate().map(|()| acl)
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Plan {
    /// Denials come first, so that no step allows too much.
    pub(crate) add: Vec<Acl>,
    /// Denials come last.
    pub(crate) remove: Vec<Acl>,
    /// The mirror's fingerprints afterwards.
    pub(crate) copied: BTreeSet<u64>,
}

/// An ACL that existed here before the mirror is never removed, unless a reversal has adopted it.
pub(crate) fn plan<'a>(
    source: &BTreeSet<Acl>,
    local: impl Iterator<Item = &'a Acl>,
    copied: &BTreeSet<u64>,
) -> Plan {
    let (mut plan, mut missing) = (Plan::default(), source.clone());
    for acl in local {
        let (is_at_source, hash) = (missing.remove(acl), fingerprint(acl));
        if copied.contains(&hash) && is_at_source {
            plan.copied.insert(hash);
        } else if copied.contains(&hash) {
            plan.remove.push(acl.clone());
        }
    }
    plan.copied.extend(missing.iter().map(fingerprint));
    plan.add.extend(missing);
    plan.add.sort_by_key(|acl| acl.permission == Permission::Allow);
    plan.remove.sort_by_key(|acl| acl.permission == Permission::Deny);
    plan
}

/// Stored in the metadata, so it must not change between releases.
pub(crate) fn fingerprint(
    Acl { kind, name, pattern, user, host, operation, permission }: &Acl,
) -> u64 {
    let codes = [kind.code(), pattern.code(), operation.code(), permission.code()];
    let codes = codes.map(i8::cast_unsigned);
    let fields = [&codes[..], host.as_bytes(), user.as_bytes(), name.as_bytes()];
    hash(&fields.join(&0xff))
}

pub(crate) fn hash(bytes: &[u8]) -> u64 {
    let hash = digest(&SHA256, bytes);
    hash.as_ref()[..8].iter().fold(0, |sum, byte| sum << 8 | u64::from(*byte))
}
