use crate::core::acls::{Plan, plan, translate};
use ottla_access::Permission::{Allow, Deny};
use ottla_access::{Acl, Operation, Pattern, Permission, ResourceKind};
use ottla_kafka::messages::{AclDescription, AclsOfResource};
use std::collections::BTreeSet;

/// Kafka's codes.
const TOPIC: i8 = 2;
const DELEGATION_TOKEN: i8 = 6;
const PREFIXED: i8 = 4;
const WRITE: i8 = 4;
const UNKNOWN: i8 = 99;

fn at_source(principal: &str, operation: i8, permission: Permission) -> AclsOfResource {
    let (principal, host) = (principal.to_owned(), "10.0.0.1".to_owned());
    AclsOfResource {
        resource_type: TOPIC,
        resource_name: "orders".to_owned(),
        pattern_type: PREFIXED,
        acls: vec![AclDescription {
            principal,
            host,
            operation,
            permission_type: permission.code(),
        }],
    }
}

fn acl(user: &str, permission: Permission) -> Acl {
    Acl {
        kind: ResourceKind::Topic,
        name: "orders".to_owned(),
        pattern: Pattern::Prefixed,
        user: user.to_owned(),
        host: "10.0.0.1".to_owned(),
        operation: Operation::Write,
        permission,
    }
}

fn follow(source: &[Acl], local: &[Acl], copied: &BTreeSet<u64>) -> Plan {
    plan(&source.iter().cloned().collect(), local.iter(), copied)
}

#[test]
fn write_permissions_and_denials_are_copied() {
    let source = [at_source("User:alice", WRITE, Allow), at_source("User:*", WRITE, Deny)];
    let translated = translate(&source).unwrap();
    assert_eq!(translated.acls, BTreeSet::from([acl("alice", Allow), acl("*", Deny)]));
    assert!(translated.skipped.is_empty());
}

#[test]
fn an_unsupported_grant_is_reported_and_an_unsupported_denial_fails() {
    for (principal, operation) in [("Group:admins", WRITE), ("User:bob", UNKNOWN), ("User:", WRITE)]
    {
        let source = |permission| {
            [at_source("User:alice", WRITE, Allow), at_source(principal, operation, permission)]
        };
        let translated = translate(&source(Allow)).unwrap();
        assert_eq!(translated.acls, BTreeSet::from([acl("alice", Allow)]));
        assert!(matches!(&translated.skipped[..], [only] if only.contains(principal)));
        assert!(translate(&source(Deny)).unwrap_err().contains(principal));
    }
}

#[test]
fn a_denial_of_a_resource_that_does_not_exist_here_is_harmless() {
    let denial = at_source("User:eve", WRITE, Deny);
    let tokens = AclsOfResource { resource_type: DELEGATION_TOKEN, ..denial };
    assert!(translate(&[tokens]).unwrap().acls.is_empty());
}

#[test]
fn no_step_allows_more_than_the_source() {
    let source = [acl("alice", Allow), acl("bob", Deny), acl("carol", Allow)];
    let permissions = |acls: &[Acl]| acls.iter().map(|acl| acl.permission).collect::<Vec<_>>();
    let added = follow(&source, &[], &BTreeSet::new());
    assert_eq!(permissions(&added.add), [Deny, Allow, Allow]);
    let removed = follow(&[], &source, &added.copied);
    assert_eq!(permissions(&removed.remove), [Allow, Allow, Deny]);
    assert!(removed.copied.is_empty());
}

#[test]
fn acls_that_the_mirror_did_not_add_are_never_removed() {
    // A local one, one that both clusters have, and a copied one.
    let all = [acl("local", Allow), acl("both", Allow), acl("copied", Allow)];
    let first = follow(&all[1..], &all[..2], &BTreeSet::new());
    assert_eq!(first.add, all[2..]);
    let steady = follow(&all[1..], &all, &first.copied);
    assert_eq!(steady, Plan { copied: first.copied.clone(), ..Plan::default() });
    assert_eq!(follow(&[], &all, &first.copied).remove, all[2..]);
}

#[test]
fn a_copied_acl_that_is_removed_here_is_added_again() {
    let source = [acl("eve", Deny)];
    let first = follow(&source, &[], &BTreeSet::new());
    assert_eq!(follow(&source, &[], &first.copied).add, source);
}

#[test]
fn fingerprints_cover_every_field_and_are_stable() {
    let base = acl("alice", Allow);
    let all = [
        base.clone(),
        Acl { kind: ResourceKind::Group, ..base.clone() },
        Acl { name: "order".to_owned(), ..base.clone() },
        Acl { pattern: Pattern::Literal, ..base.clone() },
        Acl { host: "*".to_owned(), ..base.clone() },
        Acl { operation: Operation::Read, ..base.clone() },
        Acl { user: "aliceo".to_owned(), name: "rders".to_owned(), ..base },
        acl("alice", Deny),
    ];
    assert_eq!(follow(&all, &[], &BTreeSet::new()).copied.len(), all.len());
    let stored = BTreeSet::from([0xb1f4_4b92_9c6e_709c]);
    assert_eq!(follow(&all[..1], &[], &BTreeSet::new()).copied, stored);
}
