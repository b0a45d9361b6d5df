//! What each request about a group changes, for the [fence](crate::fence).

use super::classic::Join;
use super::consumer::Commit;
use crate::fence::Subject;
use ottla_proto::PartitionId;

/// A member's offsets are apart from its membership, because some clients, such as franz-go, join
/// and commit on different connections.
#[derive(Hash)]
enum Key<'a> {
    /// Any part of a group.
    Group(&'a str),
    /// All offsets of a group at once.
    Offsets(&'a str),
    Offset(&'a str, PartitionId),
    Member {
        group: &'a str,
        member: &'a str,
    },
    Instance {
        group: &'a str,
        instance: &'a str,
    },
    MemberOffsets {
        group: &'a str,
        member: &'a str,
    },
    StandaloneOffset {
        group: &'a str,
        client_id: &'a str,
        partition: PartitionId,
    },
    ProducerOffsets(i64),
}

/// The subjects of one request.
#[derive(Default)]
pub(super) struct Subjects {
    /// Are changed only by one client and its successors. Every guard is checked against them.
    pub(super) own: Vec<Subject>,
    /// Are shared with other clients. Only tokens are checked against them, because being fenced costs
    /// a Kafka client its connection. Such a request needs a group without members.
    pub(super) shared: Vec<Subject>,
    /// The shared subjects that the request changes.
    pub(super) changed: Vec<Subject>,
}

fn any_part(group: &str) -> Subject {
    Subject::of(Key::Group(group))
}

/// A change that may concern any offset of a group.
pub(super) fn offsets(group: &str) -> Subjects {
    let changed = vec![any_part(group), Subject::of(Key::Offsets(group))];
    Subjects { changed, ..Subjects::default() }
}

pub(super) fn deletion(group: &str) -> Subjects {
    Subjects { shared: vec![any_part(group)], ..offsets(group) }
}

pub(super) fn member(group: &str, member: &str) -> Subjects {
    let own = vec![Subject::of(Key::Member { group, member })];
    Subjects { own, changed: vec![any_part(group)], ..Subjects::default() }
}

pub(super) fn join(group: &str, join: &Join) -> Subjects {
    if !join.member.is_empty() {
        return member(group, &join.member);
    }
    // A new dynamic member replaces nobody.
    let instance = join.instance_id.as_deref().map(|instance| Key::Instance { group, instance });
    let own = Vec::from_iter(instance.map(Subject::of));
    Subjects { own, changed: vec![any_part(group)], ..Subjects::default() }
}

/// Consumers without membership share a group but not their partitions, so each partition is a
/// subject.
pub(super) fn commit(
    group: &str,
    member: Option<&str>,
    client_id: &str,
    commits: &[Commit],
) -> Subjects {
    if let Some(member) = member {
        let own = vec![Subject::of(Key::MemberOffsets { group, member })];
        return Subjects { own, ..offsets(group) };
    }
    let own = |it: &Commit| Key::StandaloneOffset { group, client_id, partition: it.partition };
    let partitions = commits.iter().map(|it| Subject::of(Key::Offset(group, it.partition)));
    Subjects {
        own: commits.iter().map(own).map(Subject::of).collect(),
        shared: partitions.clone().chain([Subject::of(Key::Offsets(group))]).collect(),
        changed: partitions.chain([any_part(group)]).collect(),
    }
}

pub(super) fn transactional_commit(group: &str, producer_id: i64) -> Subjects {
    Subjects { own: vec![producer_offsets(producer_id)], ..offsets(group) }
}

pub(super) fn producer_offsets(producer_id: i64) -> Subject {
    Subject::of(Key::ProducerOffsets(producer_id))
}
