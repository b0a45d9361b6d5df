//! Newtypes for ids, so that the compiler catches a mix-up. Offsets are used in arithmetic
//! everywhere and stay a plain `u64`.

use serde::{Deserialize, Serialize};
use std::fmt;

/// Position of a record in a partition's log, from 0.
pub type Offset = u64;

macro_rules! number {
    ($(#[$doc:meta])* $name:ident($inner:ty)) => {
        $(#[$doc])*
        #[derive(
            Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
        )]
        #[serde(transparent)]
        pub struct $name(pub $inner);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

number! {
    /// A node of the cluster. The operator chooses the number, from 1.
    NodeId(u64)
}
number! {
    /// Leader epoch: the generation of a partition's leadership. Stored in every record batch.
    LeaderEpoch(u32)
}
number! {
    /// Version of a partition's metadata record. Every change adds 1.
    PartitionEpoch(u32)
}
number! {
    /// One registration of a broker: the metadata offset of its registration record.
    BrokerEpoch(u64)
}
number! {
    /// Number of metadata records applied, which is the version of a metadata image.
    MetadataOffset(u64)
}

impl LeaderEpoch {
    /// The epoch of the next leadership.
    #[must_use]
    pub fn next(self) -> Self {
        Self(self.0.checked_add(1).expect("fewer than 2^32 leaderships of one partition"))
    }
}

impl PartitionEpoch {
    /// The version after one more change.
    #[must_use]
    pub fn next(self) -> Self {
        Self(self.0.checked_add(1).expect("fewer than 2^32 changes of one partition"))
    }
}

macro_rules! uuid {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(transparent)]
        pub struct $name(pub uuid::Uuid);

        impl $name {
            /// Creates a random id.
            #[must_use]
            pub fn random() -> Self {
                Self(uuid::Uuid::new_v4())
            }

            /// Reads an id from its 16 bytes on the wire; `None` for any other length.
            #[must_use]
            pub fn from_wire(bytes: &[u8]) -> Option<Self> {
                uuid::Uuid::from_slice(bytes).ok().map(Self)
            }

            /// The 16 bytes of the id on the wire.
            #[must_use]
            pub fn to_wire(self) -> Vec<u8> {
                self.0.as_bytes().to_vec()
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{}", self.0)
            }
        }

        impl std::str::FromStr for $name {
            type Err = uuid::Error;
            fn from_str(text: &str) -> Result<Self, Self::Err> {
                text.parse().map(Self)
            }
        }
    };
}

uuid! {
    /// A topic's permanent id. A topic that is deleted and re-created gets a new one.
    TopicId
}
uuid! {
    /// One run of a node's process.
    IncarnationId
}
uuid! {
    /// One request of an operator. It stays the same when the request is sent again.
    RequestId
}
uuid! {
    /// A data directory, from one formatting to the next.
    DirectoryId
}
uuid! {
    /// A cluster, from its founding on. Unlike its configured name, it is never reused.
    ClusterIdentity
}

/// A partition, independent of the nodes that host it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PartitionId {
    pub topic: TopicId,
    /// Index within the topic, from 0.
    pub index: u32,
}

impl fmt::Display for PartitionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.index)
    }
}

impl fmt::Debug for PartitionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}
