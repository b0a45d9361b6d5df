//! Events and effects of a member.

use crate::consumer::group::membership::{Millis, Partitions};
use crate::consumer::types::Subscription;

#[derive(Clone, Debug)]
pub(in crate::consumer) enum Event {
    /// A deadline has passed.
    Time,
    /// The coordinator has answered.
    Told(Told),
    /// No answer came, and none will.
    Lost {
        /// Pause before the next heartbeat.
        wait: Millis,
    },
    /// The coordinator has refused, and changed nothing.
    Refused(Refused, Millis),
    /// Reading of these has ended, and their offsets are committed.
    Released(Partitions),
    /// The subscription has changed.
    Subscribe(Subscription),
    /// The application leaves the group.
    Leave,
    /// The application has not asked for records for too long.
    Absent,
    /// The application asks for records again.
    Present,
}

/// An answer to a heartbeat.
#[derive(Clone, Debug)]
pub(in crate::consumer) struct Told {
    pub(in crate::consumer) epoch: u32,
    /// Time until the next heartbeat.
    pub(in crate::consumer) interval: Millis,
    /// The member's lease, from when the heartbeat was sent.
    pub(in crate::consumer) session: Millis,
    /// All that is to be read; `None`: no change.
    pub(in crate::consumer) assigned: Option<Partitions>,
}

/// Why the coordinator refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::consumer) enum Refused {
    /// The group does not know the member, or has another epoch for it.
    PutOut,
    /// Another live member has the same instance id.
    NameTaken,
    /// Waiting would not help.
    ForGood,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::consumer) enum Effect {
    /// Send this heartbeat. At most one is unanswered.
    Send(Beat),
    /// Begin to read these.
    Start(Partitions),
    /// Give these back: commit, stop reading, then report [`Event::Released`].
    Stop(Partitions),
    /// These may belong to another member: stop reading without a commit, then report
    /// [`Event::Released`]. May include partitions that are being given back.
    Lose(Partitions),
    /// The membership is over. [`Effect::Lose`] came before.
    Ended(End),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::consumer) struct Beat {
    /// 0 joins.
    pub(in crate::consumer) epoch: u32,
    pub(in crate::consumer) departure: Option<Departure>,
    /// The partitions it holds, if the coordinator may not know them.
    pub(in crate::consumer) held: Option<Partitions>,
    /// The subscription, if the coordinator may not know it.
    pub(in crate::consumer) subscription: Option<Subscription>,
}

/// How a member leaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::consumer) enum Departure {
    /// For good.
    Leave,
    /// It will return under its instance id.
    Pause,
}

/// Why the membership is over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::consumer) enum End {
    /// The member has left.
    Left,
    /// The coordinator refused for good, for the reason it gave last.
    Refused,
}
