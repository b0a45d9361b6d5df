//! Access control lists, with Kafka's meaning, names and numbers.

use crate::host::Hosts;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// Stands for every user, every host, or every name of a resource.
pub const ANYBODY: &str = "*";

/// Who has not said who it is, as Kafka calls it.
pub const ANONYMOUS: &str = "ANONYMOUS";

/// The name of the only resource of the kind [`ResourceKind::Cluster`].
pub const CLUSTER_NAME: &str = "kafka-cluster";

/// ACLs that one request adds and removes.
pub const MAX_ACLS_AT_ONCE: usize = 1000;

/// The longest resource, user or host name in an ACL.
const MAX_NAME_BYTES: usize = 255;

/// A word that is none of those that are known.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{word}` is not one of {known}")]
pub struct Unknown {
    word: String,
    known: String,
}

macro_rules! words {
    ($(#[$doc:meta])* $name:ident { $($(#[$each:meta])* $word:ident = $code:literal,)* }) => {
        $(#[$doc])*
        #[derive(
            Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
        )]
        #[repr(u8)]
        pub enum $name {
            $($(#[$each])* $word = $code,)*
        }

        impl $name {
            /// Each of them.
            pub const ALL: &[Self] = &[$(Self::$word),*];

            /// The one with this number of Kafka's.
            #[must_use]
            pub fn of_code(code: i8) -> Option<Self> {
                Self::ALL.iter().copied().find(|one| one.code() == code)
            }

            /// Its number in Kafka's protocol.
            #[must_use]
            pub fn code(self) -> i8 {
                (self as u8).cast_signed()
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Debug::fmt(self, f)
            }
        }

        impl FromStr for $name {
            type Err = Unknown;

            fn from_str(word: &str) -> Result<Self, Unknown> {
                let is = |one: &&Self| one.to_string().eq_ignore_ascii_case(word);
                Self::ALL.iter().find(is).copied().ok_or_else(|| Unknown {
                    word: word.to_owned(),
                    known: [$(stringify!($word)),*].join(", "),
                })
            }
        }
    };
}

words! {
    /// What is done with a resource.
    Operation {
        /// Stands for every other one.
        All = 2,
        Read = 3,
        Write = 4,
        Create = 5,
        Delete = 6,
        Alter = 7,
        Describe = 8,
        ClusterAction = 9,
        DescribeConfigs = 10,
        AlterConfigs = 11,
        IdempotentWrite = 12,
    }
}

words! {
    /// What something is done with.
    ResourceKind {
        Topic = 2,
        Group = 3,
        Cluster = 4,
        TransactionalId = 5,
    }
}

words! {
    /// How the name of an ACL is compared with that of a resource.
    Pattern {
        /// It is the same, or the ACL has [`ANYBODY`].
        Literal = 3,
        /// It begins so.
        Prefixed = 4,
    }
}

words! {
    /// What an ACL says. One that denies is stronger than any that allow.
    Permission {
        Deny = 2,
        Allow = 3,
    }
}

impl ResourceKind {
    /// Whether any request needs the operation on a resource of this kind.
    #[must_use]
    pub fn has_operation(self, operation: Operation) -> bool {
        use Operation as O;
        match operation {
            O::All | O::Describe => true,
            O::Read | O::Delete => matches!(self, Self::Topic | Self::Group),
            O::Write => matches!(self, Self::Topic | Self::TransactionalId),
            O::Alter => self != Self::TransactionalId,
            O::Create | O::DescribeConfigs | O::AlterConfigs => {
                matches!(self, Self::Topic | Self::Cluster)
            }
            O::IdempotentWrite => self == Self::Cluster,
            O::ClusterAction => false,
        }
    }
}

/// A resource of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Resource<'a> {
    pub kind: ResourceKind,
    pub name: &'a str,
}

impl<'a> Resource<'a> {
    /// The cluster itself.
    pub const CLUSTER: Resource<'static> =
        Resource { kind: ResourceKind::Cluster, name: CLUSTER_NAME };

    #[must_use]
    pub fn topic(name: &'a str) -> Self {
        Self { kind: ResourceKind::Topic, name }
    }

    #[must_use]
    pub fn group(name: &'a str) -> Self {
        Self { kind: ResourceKind::Group, name }
    }

    #[must_use]
    pub fn transactional_id(name: &'a str) -> Self {
        Self { kind: ResourceKind::TransactionalId, name }
    }
}

impl fmt::Display for Resource<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.kind {
            ResourceKind::Topic => write!(f, "topic `{}`", self.name),
            ResourceKind::Group => write!(f, "group `{}`", self.name),
            ResourceKind::Cluster => f.write_str("the cluster"),
            ResourceKind::TransactionalId => write!(f, "transactional id `{}`", self.name),
        }
    }
}

/// One rule: a user may do something with some resources, from some host, or may not. In the
/// order of kinds and names, on which the index rests.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Acl {
    pub kind: ResourceKind,
    pub name: String,
    pub pattern: Pattern,
    /// The user's name, or [`ANYBODY`].
    pub user: String,
    /// The address or CIDR range that the user comes from, or [`ANYBODY`].
    pub host: String,
    pub operation: Operation,
    pub permission: Permission,
}

impl Acl {
    /// Rejects a `Deny` that can never match, because it would silently protect nothing.
    ///
    /// # Errors
    /// What was expected.
    pub fn check_storable(&self) -> Result<(), String> {
        if self.permission == Permission::Allow && self.has_valid_lengths() {
            Ok(())
        } else {
            self.validate()
        }
    }

    fn has_valid_lengths(&self) -> bool {
        [&self.name, &self.user, &self.host]
            .iter()
            .all(|one| (1..=MAX_NAME_BYTES).contains(&one.len()))
    }

    /// Rejects any ACL that can never match.
    ///
    /// # Errors
    /// What was expected.
    pub fn validate(&self) -> Result<(), String> {
        let Self { kind, name, pattern, user, host, .. } = self;
        let is_all = *pattern == Pattern::Literal && name == ANYBODY;
        let is_legal = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
        Err(if !self.has_valid_lengths() {
            format!("names in an ACL must be 1 to {MAX_NAME_BYTES} bytes, or `*`")
        } else if host != ANYBODY && Hosts::parse(host).is_none() {
            format!("host {host:?}: expected an IP address, a range such as 10.0.0.0/8, or `*`")
        } else if let Some(bare) = user.strip_prefix("User:") {
            format!("user {user:?}: expected the name without `User:`, that is {bare:?}")
        } else if is_all {
            return Ok(());
        } else if name == ANYBODY {
            "`*` cannot be a prefix; to match all resources of a type, use a literal pattern"
                .to_owned()
        } else if *kind == ResourceKind::Topic && !name.chars().all(is_legal) {
            format!("no topic can be named {name:?}: to match several, use a prefixed pattern")
        } else if *kind == ResourceKind::Cluster && !self.is_about(Resource::CLUSTER) {
            format!("the cluster is named `{CLUSTER_NAME}`, not {name:?}")
        } else {
            return Ok(());
        })
    }

    /// Whether it is about resources of this name.
    pub(crate) fn is_about(&self, resource: Resource<'_>) -> bool {
        self.kind == resource.kind
            && match self.pattern {
                Pattern::Literal => self.name == ANYBODY || self.name == resource.name,
                Pattern::Prefixed => resource.name.starts_with(&self.name),
            }
    }
}

impl fmt::Display for Acl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let user = if self.user == ANYBODY { "all users" } else { &self.user };
        let verb = match self.permission {
            Permission::Allow => "allow",
            Permission::Deny => "deny",
        };
        write!(f, "{verb} {user}: {} on ", self.operation)?;
        match (self.pattern, &*self.name) {
            (Pattern::Literal, ANYBODY) => write!(f, "every {}", self.kind)?,
            (Pattern::Literal, name) => Resource { kind: self.kind, name }.fmt(f)?,
            (Pattern::Prefixed, name) => write!(f, "every {} with prefix `{name}`", self.kind)?,
        }
        if self.host != ANYBODY {
            write!(f, " from {}", self.host)?;
        }
        Ok(())
    }
}
