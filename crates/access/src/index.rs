//! The ACLs by user, host and name, so that a decision looks at a few of them, however many
//! there are.

use crate::host::{Hosts, address};
use crate::{ANYBODY, Acl, Operation, Pattern, Resource, ResourceKind, Rights, User};
use core::net::IpAddr;
use foldhash::HashMap;
use ipnet::IpNet;
use std::sync::Arc;

/// Everything that is needed for decisions.
#[derive(Debug, Default)]
pub(crate) struct Index {
    by_name: HashMap<Box<str>, OfUser>,
    /// What the ACLs say of [`ANYBODY`].
    of_anybody: OfUser,
}

#[derive(Debug, Default)]
struct OfUser {
    /// The entry of the user, if there is one.
    user: Option<Arc<User>>,
    from_anywhere: Names,
    from_host: HashMap<IpAddr, Names>,
    from_range: HashMap<IpNet, Names>,
}

/// The rights on resources by name, for each kind.
#[derive(Debug, Default)]
struct Names([OfKind; ResourceKind::ALL.len()]);

#[derive(Debug, Default)]
struct OfKind {
    /// On all of the kind.
    all: Rights,
    /// In the order of their names.
    named: Vec<Named>,
    /// The first bytes of each name, which mostly decide a comparison.
    starts: Vec<u64>,
    /// Their names, one after the other: a search looks into little memory.
    names: Vec<u8>,
}

/// What the ACLs of one name say.
#[derive(Debug, Default)]
struct Named {
    /// Where the name ends; it begins where the one before it ends.
    end: u32,
    /// The longest other prefix that the name begins with.
    shorter: Option<u32>,
    is_prefix: bool,
    /// On the resource of this name.
    literal: Rights,
    /// On those whose names begin so, by shorter prefixes too.
    prefixed: Rights,
}

impl Index {
    pub(crate) fn new<'a>(
        users: impl IntoIterator<Item = (&'a String, &'a Arc<User>)>,
        acls: impl IntoIterator<Item = &'a Arc<Acl>>,
    ) -> Self {
        let mut index = Self::default();
        for (name, user) in users {
            let of = index.by_name.entry(name.as_str().into()).or_default();
            of.user = Some(Arc::clone(user));
        }
        // In the order of their names.
        for acl in acls {
            let of = match &*acl.user {
                ANYBODY => &mut index.of_anybody,
                name => index.by_name.entry(name.into()).or_default(),
            };
            let names = match Hosts::parse(&acl.host) {
                Some(Hosts::One(host)) => of.from_host.entry(host).or_default(),
                Some(Hosts::Range(range)) => of.from_range.entry(range).or_default(),
                None if acl.host == ANYBODY => &mut of.from_anywhere,
                None => continue,
            };
            names.0[place(acl.kind)].add(acl);
        }
        index
    }

    pub(crate) fn user(&self, name: &str) -> Option<&Arc<User>> {
        self.by_name.get(name)?.user.as_ref()
    }

    /// What a user may do with a resource.
    pub(crate) fn rights(&self, user: &str, host: &str, resource: Resource<'_>) -> Rights {
        let of_user = self.by_name.get(user);
        if of_user.is_some_and(OfUser::is_superuser) {
            return Rights::ALL;
        }
        let rights = |of: &OfUser| of.rights(host, resource);
        rights(&self.of_anybody) | of_user.map_or_else(Rights::default, rights)
    }

    /// Whether there can be a resource of this kind with which the user may do this.
    pub(crate) fn has_any(
        &self,
        user: &str,
        host: &str,
        operation: Operation,
        kind: ResourceKind,
    ) -> bool {
        let of_user = self.by_name.get(user);
        if of_user.is_some_and(OfUser::is_superuser) {
            return true;
        }
        let users = [of_user, Some(&self.of_anybody)].into_iter().flatten();
        let tables = users.flat_map(|of| of.bound_to(host).chain([&of.from_anywhere]));
        let tables: Vec<&OfKind> = tables.map(|names| &names.0[place(kind)]).collect();
        if tables.iter().any(|of| of.all.denies(operation)) {
            return false;
        }
        // Names that begin with the prefix, and are not denied by themselves, are without number.
        let is_left = |prefix: &[u8]| {
            let of = |of: &&OfKind| Some(of.of_prefixes(prefix, of.last(prefix)?));
            !tables.iter().filter_map(of).any(|rights| rights.denies(operation))
        };
        let is_allowed = |name: &[u8]| {
            let rights = tables.iter().map(|of| of.rights(name));
            rights.fold(Rights::default(), |all, one| all | one).has(operation)
        };
        tables.iter().any(|of| {
            let is_one = |(at, named): (usize, &Named)| {
                (named.literal.allows(operation) && is_allowed(of.name(at)))
                    || (named.prefixed.allows(operation) && is_left(of.name(at)))
            };
            (of.all.allows(operation) && is_left(b"")) || of.named.iter().enumerate().any(is_one)
        })
    }
}

impl OfUser {
    fn rights(&self, host: &str, resource: Resource<'_>) -> Rights {
        let (kind, name) = (place(resource.kind), resource.name.as_bytes());
        let from_anywhere = self.from_anywhere.0[kind].rights(name);
        if self.from_host.is_empty() && self.from_range.is_empty() {
            return from_anywhere;
        }
        self.bound_to(host).fold(from_anywhere, |all, names| all | names.0[kind].rights(name))
    }

    /// The ACLs that name this host, or a range that contains it.
    fn bound_to(&self, host: &str) -> impl Iterator<Item = &Names> {
        address(host).into_iter().flat_map(|host| {
            let ranges = self.from_range.iter().filter(move |(range, _)| range.contains(&host));
            self.from_host.get(&host).into_iter().chain(ranges.map(|(_, names)| names))
        })
    }

    fn is_superuser(&self) -> bool {
        self.user.as_ref().is_some_and(|user| user.superuser)
    }
}

fn place(kind: ResourceKind) -> usize {
    kind as usize - ResourceKind::ALL[0] as usize
}

/// The first bytes of a name as a number, in the same order.
fn start(name: &[u8]) -> u64 {
    if let Some(first) = name.first_chunk() {
        return u64::from_be_bytes(*first);
    }
    let mut first = [0; 8];
    first[..name.len()].copy_from_slice(name);
    u64::from_be_bytes(first)
}

impl OfKind {
    /// Adds an ACL whose name is not before those that are there.
    fn add(&mut self, acl: &Acl) {
        let rights = Rights::of(acl);
        let is_prefix = acl.pattern == Pattern::Prefixed;
        if !is_prefix && acl.name == ANYBODY {
            self.all = self.all | rights;
            return;
        }
        let (name, last) = (acl.name.as_bytes(), self.named.len().checked_sub(1));
        if last.is_none_or(|last| self.name(last) != name) {
            let shorter = self.prefix_of(name, last);
            let prefixed = shorter.map_or_else(Rights::default, |one| self.named[one].prefixed);
            self.starts.push(start(name));
            self.names.extend_from_slice(name);
            self.named.push(Named {
                end: self.names.len() as u32,
                shorter: shorter.map(|one| one as u32),
                prefixed,
                ..Named::default()
            });
        }
        let named = self.named.last_mut().expect("just added");
        let of = if is_prefix { &mut named.prefixed } else { &mut named.literal };
        *of = *of | rights;
        named.is_prefix |= is_prefix;
    }

    fn name(&self, at: usize) -> &[u8] {
        let begin = at.checked_sub(1).map_or(0, |before| self.named[before].end);
        &self.names[begin as usize..self.named[at].end as usize]
    }

    fn rights(&self, name: &[u8]) -> Rights {
        let Some(last) = self.last(name) else { return self.all };
        let literal = match self.name(last) == name {
            true => self.named[last].literal,
            false => Rights::default(),
        };
        self.all | literal | self.of_prefixes(name, last)
    }

    /// The last of the names that is not after this one.
    fn last(&self, name: &[u8]) -> Option<usize> {
        let start = start(name);
        let mut low = self.starts.partition_point(|one| *one < start);
        let mut high = low + self.starts[low..].partition_point(|one| *one == start);
        while low < high {
            let middle = low.midpoint(high);
            if self.name(middle) <= name { low = middle + 1 } else { high = middle }
        }
        low.checked_sub(1)
    }

    fn of_prefixes(&self, name: &[u8], last: usize) -> Rights {
        let longest = self.prefix_of(name, Some(last));
        longest.map_or_else(Rights::default, |one| self.named[one].prefixed)
    }

    /// The longest prefix of a name. `at`: the last of the names that is not after it, which is
    /// that prefix or begins with it.
    fn prefix_of(&self, name: &[u8], mut at: Option<usize>) -> Option<usize> {
        while let Some(one) = at {
            if self.named[one].is_prefix && name.starts_with(self.name(one)) {
                break;
            }
            at = self.named[one].shorter.map(|one| one as usize);
        }
        at
    }
}
