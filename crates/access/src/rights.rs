//! Sets of operations.

use crate::{Acl, Operation, Permission};
use std::ops::BitOr;

/// What is allowed and what is denied, a bit for each operation, by its number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Rights {
    allowed: u16,
    denied: u16,
}

impl Rights {
    /// Everything.
    pub const ALL: Self = Self { allowed: u16::MAX, denied: 0 };

    pub(crate) fn of(acl: &Acl) -> Self {
        let mask = match acl.operation {
            Operation::All => u16::MAX,
            one => bit(one),
        };
        match acl.permission {
            Permission::Allow => Self { allowed: mask | implied(acl.operation), denied: 0 },
            Permission::Deny => Self { allowed: 0, denied: mask },
        }
    }

    /// Whether the operation is allowed and not denied.
    #[must_use]
    pub fn has(self, operation: Operation) -> bool {
        self.allowed & !self.denied & bit(operation) != 0
    }

    pub(crate) fn denies(self, operation: Operation) -> bool {
        self.denied & bit(operation) != 0
    }

    pub(crate) fn allows(self, operation: Operation) -> bool {
        self.allowed & bit(operation) != 0
    }

    /// The bits of what is allowed and not denied, as Kafka tells its clients.
    #[must_use]
    pub fn bits(self) -> u16 {
        self.allowed & !self.denied
    }
}

impl BitOr for Rights {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self { allowed: self.allowed | other.allowed, denied: self.denied | other.denied }
    }
}

fn bit(operation: Operation) -> u16 {
    1 << operation as u8
}

/// What an ACL that allows the operation allows too.
fn implied(operation: Operation) -> u16 {
    match operation {
        Operation::Read | Operation::Write | Operation::Delete | Operation::Alter => {
            bit(Operation::Describe)
        }
        Operation::AlterConfigs => bit(Operation::DescribeConfigs),
        _ => 0,
    }
}
