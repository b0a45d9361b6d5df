//! Carries a client's fencing token to the controller's fence, and names the subjects of each call.

use crate::controller::{FenceCheck, MirrorAction, MirrorCommand, RemoteCommand, Subject};
use ottla_proto::internal::v1::administer_request::Call;

tokio::task_local! {
    static TOKEN: Option<u64>;
}

/// Runs a client's request. Every change of metadata that it makes is fenced with `token`, so that
/// no operation has to opt in.
pub fn with_fencing_token<F: Future>(
    token: Option<u64>,
    request: F,
) -> impl Future<Output = F::Output> {
    TOKEN.scope(token, request)
}

/// Returns the token of the request that this task runs.
#[must_use]
pub fn fencing_token() -> Option<u64> {
    TOKEN.try_get().ok().flatten()
}

/// Returns `None` for reads, and for the bookkeeping of nodes.
pub(crate) fn fence_check(call: &Call, token: Option<u64>) -> Option<FenceCheck> {
    let topic = |name: &String| Subject::Topic(name.clone());
    let subjects = match call {
        Call::DescribeQuorum(_) | Call::DescribeAutopilot(_) => return None,
        Call::Remote(_) | Call::UpdateDeletedTopic(_) if token.is_none() => return None,
        Call::CreateTopic(request) => vec![topic(&request.name)],
        Call::DeleteTopic(request) => vec![topic(&request.name)],
        Call::PurgeTopic(request) => vec![topic(&request.name)],
        Call::RestoreTopic(request) if request.new_name.is_empty() => vec![topic(&request.name)],
        Call::RestoreTopic(request) => vec![topic(&request.name), topic(&request.new_name)],
        Call::AlterTopicConfig(request) => vec![topic(&request.name)],
        Call::CreatePartitions(request) => vec![topic(&request.name)],
        Call::ElectLeader(request) => vec![topic(&request.topic)],
        Call::ReassignPartitions(request) => vec![topic(&request.topic)],
        Call::CancelReassignments(request) => vec![topic(&request.topic)],
        Call::CheckFence(request) => {
            let mirrors = request.mirrors.then_some(Subject::Mirrors);
            request.topics.iter().map(topic).chain(mirrors).collect()
        }
        Call::AlterUser(_) | Call::DeleteUser(_) | Call::AlterAcls(_) => vec![Subject::Access],
        Call::Mirror(bytes) => match rmp_serde::from_slice::<MirrorCommand>(bytes).ok()?.action {
            MirrorAction::SyncTopic(source) => vec![topic(&source.name)],
            MirrorAction::CopiedAcls(_)
            | MirrorAction::Groups(_)
            | MirrorAction::Checkpoints(_)
            | MirrorAction::MarkersWritten(..) => return None,
            MirrorAction::Create { .. }
            | MirrorAction::Alter(_)
            | MirrorAction::Delete
            | MirrorAction::Promote(_)
            | MirrorAction::PromoteAt(..) => vec![Subject::Mirrors],
        },
        Call::Remote(bytes) => match rmp_serde::from_slice(bytes) {
            Ok(RemoteCommand::BeginRestore { topics, .. }) => {
                topics.iter().map(|it| topic(&it.topic.name)).collect()
            }
            Ok(RemoteCommand::RestoreRecords(_)) => vec![Subject::Access],
            _ => vec![Subject::Cluster],
        },
        Call::AcceptLoss(_)
        | Call::AddVoter(_)
        | Call::RemoveNode(_)
        | Call::ReplaceDisk(_)
        | Call::DrainNode(_)
        | Call::UpgradeFeatures(_)
        | Call::AlterAutopilot(_)
        | Call::StartMoves(_)
        | Call::AlterConfig(_)
        | Call::AlterGroupConfig(_)
        | Call::UpdateDeletedTopic(_) => vec![Subject::Cluster],
    };
    Some(FenceCheck { subjects, token })
}
