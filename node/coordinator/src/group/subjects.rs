//! What each request about a group changes, for the [fence](crate::fence).

use super::classic::Join;
use super::consumer::Commit;
use crate::fence::Subject;
use ottla_proto::PartitionId;

/// A member's offsets are apart from its membership, because some clients, such as franz-go, join
/// and commit on different connections.
#[derive(Hash)]
enum Key<'a> {
    Group(&'a str),
    Member { group: &'a str, member: &'a str },
    Instance { group: &'a str, instance: &'a str },
    MemberOffsets { group: &'a str, member: &'a str },
    StandaloneOffset { group: &'a str, client_id: &'a str, partition: PartitionId },
    ProducerOffsets(i64),
}

pub(super) fn group(group: &str) -> Subject {
    Subject::of(Key::Group(group))
}

pub(super) fn member(group: &str, member: &str) -> Subject {
    Subject::of(Key::Member { group, member })
}

/// Returns `None` for a new dynamic member, which replaces nobody.
pub(super) fn join(group: &str, join: &Join) -> Option<Subject> {
    match &*join.member {
        "" => Some(Subject::of(Key::Instance { group, instance: join.instance_id.as_deref()? })),
        id => Some(member(group, id)),
    }
}

/// Consumers without membership share a group but not their partitions, so each partition is a
/// subject.
pub(super) fn commit(
    group: &str,
    member: Option<&str>,
    client_id: &str,
    commits: &[Commit],
) -> Vec<Subject> {
    let Some(member) = member else {
        let key = |it: &Commit| Key::StandaloneOffset { group, client_id, partition: it.partition };
        return commits.iter().map(key).map(Subject::of).collect();
    };
    vec![Subject::of(Key::MemberOffsets { group, member })]
}

pub(super) fn producer_offsets(producer_id: i64) -> Subject {
    Subject::of(Key::ProducerOffsets(producer_id))
}
