//! What clients send, and how they handle timeouts.
//!
//! All Kafka clients here have one connection to a coordinator at a time, and wait for ApiVersions
//! on it, so the node has accepted it before any request is sent. From their sources:
//!
//! | Behaviour | Java | librdkafka |
//! |---|---|---|
//! | a timeout closes the connection | `NetworkClient` | `rd_kafka_broker_timeout_scan` |
//! | a lost request is resent | `TxnRequestHandler::onComplete` | `rd_kafka_buf_retry` |
//! | transactional requests in flight | one (`inFlightRequestCorrelationId`) | several |
//! | TxnOffsetCommit is given up | `maybeTerminateRequestWithError` | `rd_kafka_txn_handle_TxnOffsetCommit` |
//! | `COORDINATOR_NOT_AVAILABLE` keeps the connection | except in `markCoordinatorUnknown` | yes |

use Request::{Add, End, Init, Join, OffsetCommit, TxnOffsetCommit};

/// A request. Transactions are numbered only so that the model can judge the outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Request {
    Init,
    /// AddPartitionsToTxn or AddOffsetsToTxn.
    Add {
        transaction: u8,
    },
    End {
        transaction: u8,
        commit: bool,
    },
    TxnOffsetCommit {
        partition: usize,
        offset: u8,
    },
    OffsetCommit {
        offset: u8,
    },
    /// A static member's first JoinGroup.
    Join,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Role {
    Transactions,
    Groups,
}

impl Request {
    pub(super) fn role(self) -> Role {
        match self {
            Self::Init | Self::Add { .. } | Self::End { .. } => Role::Transactions,
            Self::TxnOffsetCommit { .. } | Self::OffsetCommit { .. } | Self::Join => Role::Groups,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Library {
    /// Both coordinators are on one node, so they share a connection.
    Java,
    Librdkafka,
    /// Requests are independent of each other, as if each had its own connection.
    Grpc,
}

impl Library {
    /// Returns which of the client's two connections carries a request.
    pub(super) fn slot(self, request: Request) -> usize {
        if self == Self::Librdkafka { request.role() as usize } else { 0 }
    }

    pub(super) fn max_in_flight(self) -> usize {
        if self == Self::Librdkafka { usize::MAX } else { 1 }
    }

    /// Returns whether the client closes its connection after a retriable error.
    pub(super) fn disconnects(self, request: Request) -> bool {
        match self {
            Self::Java => matches!(request, Request::OffsetCommit { .. } | Request::Join),
            Self::Librdkafka => false,
            Self::Grpc => true,
        }
    }
}

/// One call of the application, which returns when all of its requests have succeeded.
#[derive(Clone, Copy, Debug)]
pub(super) struct Call {
    pub(super) requests: &'static [Request],
    /// The call with which the application may continue after a timeout.
    pub(super) fallback: Option<usize>,
}

const fn call(requests: &'static [Request]) -> Call {
    Call { requests, fallback: None }
}

const fn attempt(requests: &'static [Request], fallback: usize) -> Call {
    Call { requests, fallback: Some(fallback) }
}

/// The calls of one or two processes, and the offsets that must result.
#[derive(Clone, Copy, Debug)]
pub(super) struct Scenario {
    /// A second process may connect at any time. It starts its calls once the first has completed a
    /// call or has died.
    pub(super) processes: &'static [&'static [Call]],
    pub(super) offsets: [u8; 2],
    pub(super) max_timeouts: u8,
}

impl Scenario {
    pub(super) fn uses(self, role: Role) -> bool {
        let calls = self.processes.iter().copied().flatten();
        calls.flat_map(|call| call.requests).any(|request| request.role() == role)
    }
}

pub(super) const ABORT_THEN_COMMIT: Scenario = Scenario {
    processes: &[&[
        call(&[Add { transaction: 0 }]),
        attempt(&[TxnOffsetCommit { partition: 0, offset: 50 }], 2),
        call(&[End { transaction: 0, commit: false }]),
        call(&[Add { transaction: 1 }]),
        call(&[TxnOffsetCommit { partition: 1, offset: 1 }]),
        call(&[TxnOffsetCommit { partition: 1, offset: 2 }]),
        call(&[End { transaction: 1, commit: true }]),
    ]],
    offsets: [0, 2],
    max_timeouts: 2,
};

pub(super) const ONE_TRANSACTION: Scenario = Scenario {
    processes: &[&[
        call(&[Init]),
        call(&[Add { transaction: 0 }, Add { transaction: 0 }]),
        call(&[End { transaction: 0, commit: true }]),
    ]],
    offsets: [0, 0],
    max_timeouts: 2,
};

pub(super) const TWO_COMMITS: Scenario = Scenario {
    processes: &[&[
        call(&[Join]),
        attempt(&[OffsetCommit { offset: 2 }], 2),
        call(&[OffsetCommit { offset: 9 }]),
    ]],
    offsets: [9, 0],
    max_timeouts: 2,
};

/// The first producer stays busy for longer than its successor may be rejected.
pub(super) const BUSY_PREDECESSOR: Scenario = Scenario {
    processes: &[
        &[
            call(&[Init]),
            call(&[Add { transaction: 0 }]),
            call(&[Add { transaction: 0 }]),
            call(&[Add { transaction: 0 }]),
        ],
        &[call(&[Init])],
    ],
    offsets: [0, 0],
    max_timeouts: 1,
};

pub(super) const STANDBY_PRODUCER: Scenario =
    Scenario { processes: &[&[call(&[Init])], &[call(&[Init])]], offsets: [0, 0], max_timeouts: 2 };

pub(super) const STANDBY_MEMBER: Scenario =
    Scenario { processes: &[&[call(&[Join])], &[call(&[Join])]], offsets: [0, 0], max_timeouts: 2 };

/// A client that believes that its transaction never started aborts it without a request.
pub(super) const SILENT_ABORT: Scenario = Scenario {
    processes: &[&[
        attempt(&[Add { transaction: 0 }], 2),
        call(&[End { transaction: 0, commit: false }]),
    ]],
    offsets: [0, 0],
    max_timeouts: 2,
};
