//! Users and ACLs together, and what follows from them.

use crate::host::{Hosts, address};
use crate::index::Index;
use crate::{ANYBODY, Acl, Operation, Permission, Resource, ResourceKind, Rights, User};
use bytes::Bytes;
use imbl::{OrdMap, OrdSet};
use std::fmt;
use std::sync::{Arc, OnceLock};

/// The users and ACLs of a cluster. Cheap to clone, as all of the metadata image.
#[derive(Clone, Default)]
pub struct Access {
    users: OrdMap<String, Arc<User>>,
    acls: OrdSet<Arc<Acl>>,
    /// Keeps apart users that are not there from others: see [`crate::scram::decoy`].
    decoy_key: Option<Bytes>,
    /// Made by the first decision after a change.
    index: Arc<OnceLock<Index>>,
}

/// A question: may this user do this?
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ask<'a> {
    pub user: &'a str,
    /// The address that it comes from.
    pub host: &'a str,
    pub operation: Operation,
    pub resource: Resource<'a>,
}

/// Why something is allowed or refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Because {
    /// It may do everything.
    Superuser,
    /// The first ACL that denies it, or else the first that allows it.
    Acl(Arc<Acl>),
    /// None allows it.
    NoAcl,
}

impl Because {
    #[must_use]
    pub fn is_allowed(&self) -> bool {
        match self {
            Self::Superuser => true,
            Self::Acl(acl) => acl.permission == Permission::Allow,
            Self::NoAcl => false,
        }
    }
}

impl fmt::Display for Because {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Superuser => f.write_str("a superuser may do everything"),
            Self::Acl(acl) => acl.fmt(f),
            Self::NoAcl => f.write_str("no ACL allows it"),
        }
    }
}

impl Access {
    #[must_use]
    pub fn users(&self) -> &OrdMap<String, Arc<User>> {
        &self.users
    }

    #[must_use]
    pub fn acls(&self) -> &OrdSet<Arc<Acl>> {
        &self.acls
    }

    #[must_use]
    pub fn decoy_key(&self) -> Option<&Bytes> {
        self.decoy_key.as_ref()
    }

    /// Sets a user, or removes it.
    pub fn set_user(&mut self, name: &str, user: Option<User>) {
        match user {
            Some(user) => drop(self.users.insert(name.to_owned(), Arc::new(user))),
            None => drop(self.users.remove(name)),
        }
        self.index = Arc::default();
    }

    /// False: it was there.
    pub fn add(&mut self, acl: Acl) -> bool {
        self.index = Arc::default();
        self.acls.insert(Arc::new(acl)).is_none()
    }

    /// False: it was not there.
    pub fn remove(&mut self, acl: &Acl) -> bool {
        self.index = Arc::default();
        self.acls.remove(acl).is_some()
    }

    pub fn set_decoy_key(&mut self, key: &Bytes) {
        self.decoy_key = Some(key.clone());
    }

    /// The entry of a user: a quicker look than into [`users`](Self::users).
    #[must_use]
    pub fn user(&self, name: &str) -> Option<&Arc<User>> {
        self.index().user(name)
    }

    /// Decides.
    #[must_use]
    pub fn allows(&self, ask: &Ask<'_>) -> bool {
        self.rights(ask.user, ask.host, ask.resource).has(ask.operation)
    }

    /// All that a user may do with a resource.
    #[must_use]
    pub fn rights(&self, user: &str, host: &str, resource: Resource<'_>) -> Rights {
        self.index().rights(user, host, resource)
    }

    /// Whether there can be a resource of this kind with which the user may do this, so that a
    /// producer that may write to any topic gets an id.
    #[must_use]
    pub fn allows_any(
        &self,
        user: &str,
        host: &str,
        operation: Operation,
        kind: ResourceKind,
    ) -> bool {
        self.index().has_any(user, host, operation, kind)
    }

    /// The same answer as that of [`allows`](Self::allows), with its reason. Looks at every ACL.
    #[must_use]
    pub fn because(&self, ask: &Ask<'_>) -> Because {
        if self.users.get(ask.user).is_some_and(|user| user.superuser) {
            return Because::Superuser;
        }
        let is = |wanted: &str, name: &str| wanted == ANYBODY || wanted == name;
        let is_from = |hosts: &str| {
            Hosts::parse(hosts).zip(address(ask.host)).is_some_and(|(all, one)| all.contains(one))
        };
        let found = |permission| {
            let mut acls = self.acls.iter().filter(|acl| acl.permission == permission);
            acls.find(|acl| {
                let rights = Rights::of(acl);
                (rights.allows(ask.operation) || rights.denies(ask.operation))
                    && is(&acl.user, ask.user)
                    && (acl.host == ANYBODY || is_from(&acl.host))
                    && acl.is_about(ask.resource)
            })
        };
        let found = found(Permission::Deny).or_else(|| found(Permission::Allow));
        found.map_or(Because::NoAcl, |acl| Because::Acl(Arc::clone(acl)))
    }

    fn index(&self) -> &Index {
        self.index.get_or_init(|| Index::new(&self.users, &self.acls))
    }
}

/// What is computed from the rest is no difference.
impl PartialEq for Access {
    fn eq(&self, other: &Self) -> bool {
        (&self.users, &self.acls, &self.decoy_key) == (&other.users, &other.acls, &other.decoy_key)
    }
}

impl Eq for Access {}

impl fmt::Debug for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (users, acls) = (&self.users, &self.acls);
        f.debug_struct("Access").field("users", users).field("acls", acls).finish_non_exhaustive()
    }
}
