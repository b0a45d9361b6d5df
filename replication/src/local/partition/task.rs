//! The life of a partition's task: it opens the log, runs the replica, and retires the log if
//! the partition has left this node.
//!
//! Not its job: what the replica does meanwhile (`actor`).

use crate::core::{DeletionRefusal, FollowRefusal, ProduceRefusal, SessionRef, View};
use crate::local::Context;
use crate::local::journals::{GroupCommit, Journals};
use crate::local::leaving::logs;
use crate::local::partition::actor::Actor;
use crate::local::partition::{Directive, Message, Partition, Start, is_full, requests};
use crate::room::set_aside;
use futures::FutureExt;
use ottla_commitlog::data_dir::Place;
use ottla_commitlog::{Log, LogConfig, OpenMode, Recovery};
use ottla_host::blocking;
use ottla_proto::PartitionId;
use std::any::Any;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};

/// Wait before a log that found the disk full is opened again. Even thousands of such logs are
/// no load at this interval, and they recover soon after space was freed.
const ROOM_AGAIN: Duration = Duration::from_secs(1);

/// Runs a partition's task to its end. A replica that violates one of its own invariants
/// panics rather than continue with a wrong state. Then only this partition goes offline, and
/// the node continues.
pub(super) async fn run(
    context: Arc<Context>,
    partition: Arc<Partition>,
    messages: mpsc::Receiver<Message>,
    mut directives: watch::Receiver<Directive>,
    start: Start,
) {
    let work = take_part(&context, &partition, messages, &mut directives, start);
    // Unwind safe: nothing that the task worked on is used again.
    if let Err(panic) = AssertUnwindSafe(work).catch_unwind().await {
        partition.broke(&context, &format!("its task panicked: {}", told(&*panic)));
        // The log may still have to be deleted. The sender lives in `partition`.
        let _ = directives.wait_for(|wanted| !matches!(wanted, Directive::Run(..))).await;
    }
    let delete = matches!(*directives.borrow(), Directive::Delete);
    if delete {
        partition.is_gone();
        retire_log(&context, &partition).await;
        context.leaving.end(partition.id);
    }
}

/// The message of a panic.
fn told(panic: &(dyn Any + Send)) -> &str {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("nothing")
}

async fn take_part(
    context: &Arc<Context>,
    partition: &Arc<Partition>,
    messages: mpsc::Receiver<Message>,
    directives: &mut watch::Receiver<Directive>,
    start: Start,
) {
    let config = *partition.config.lock();
    let opened = match start.place {
        Ok(place) => match open(context, partition.id, place, config, directives).await {
            Some(opened) => opened,
            None => return partition.leave_closed(context),
        },
        Err(reason) => Err(reason),
    };
    if start.at_start {
        context.opening.opened(opened.as_ref().ok().map(|(_, recovery, _)| recovery));
    }
    match opened {
        Ok((log, recovery, commits)) => {
            tracing::debug!(partition = %partition.id, ?recovery, "log opened");
            let log = Arc::new(log);
            partition.opened(&log);
            let directive = directives.borrow_and_update().clone();
            if let Directive::Run(view, remote) = directive {
                let view = (View::clone(&view), remote);
                let actor =
                    Actor::new(Arc::clone(context), Arc::clone(partition), log, commits, view)
                        .await;
                actor.run(messages, directives).await;
            }
        }
        Err(reason) => {
            partition.fail(context, &reason);
            tokio::select! {
                () = refuse_all(context, partition.id, messages) => {}
                // The sender lives in `partition`.
                _ = directives.wait_for(|wanted| !matches!(wanted, Directive::Run(..))) => {}
            }
        }
    }
}

/// Answers messages for a partition whose log could not be opened.
async fn refuse_all(context: &Context, id: PartitionId, mut messages: mpsc::Receiver<Message>) {
    while let Some(message) = messages.recv().await {
        match message {
            Message::Produce(request) => {
                let error = requests::error_of(context, id, ProduceRefusal::Offline);
                let _ = request.reply.send(Err(error));
            }
            Message::Follow(follow) => {
                if let Some(session) = context.sessions.get(follow.peer.stream) {
                    let (session_number, leader_epoch) = (follow.session, follow.leader_epoch);
                    let of = SessionRef { session: session_number, leader_epoch };
                    session.refuse(id, of, FollowRefusal::Offline);
                }
            }
            Message::DeleteRecords(request) => {
                let error = requests::deletion_error(context, id, DeletionRefusal::Offline);
                let _ = request.reply.send(Err(error));
            }
            Message::Followers(_)
            | Message::Data(_)
            | Message::Diverging { .. }
            | Message::Event(_)
            | Message::StartRaised
            | Message::ResetPrepared { .. }
            | Message::Reset(..)
            | Message::Failed(_) => {}
        }
    }
}

/// Opens the log. `None`: the node stops before this log's turn. Waits while the disk is full,
/// since a new replica needs space and an operator can free some.
async fn open(
    context: &Context,
    id: PartitionId,
    place: Place,
    config: LogConfig,
    directives: &mut watch::Receiver<Directive>,
) -> Option<Result<(Log, Recovery, Arc<GroupCommit>), String>> {
    let has_returned = context.leaving.take_returned(id);
    let mode =
        if context.clean_start && !has_returned { OpenMode::Clean } else { OpenMode::Recover };
    let mut told = false;
    loop {
        let slot = tokio::select! {
            biased;
            () = context.stop.cancelled() => return None,
            slot = context.opening.slot(place.directory) => slot.expect("never closed"),
        };
        let (commits, path) = (Journals::open(context, place.directory).await, place.path.clone());
        let opened = blocking(move || {
            let commits = commits?;
            let (log, recovery) = commits.journal.open_log(&path, config, mode)?;
            Ok((log, recovery, commits))
        });
        let opened = opened.await;
        drop(slot);
        let full = match opened {
            Ok(Err(error)) if is_full(&error) => error.to_string(),
            Ok(opened) => return Some(opened.map_err(|error| error.to_string())),
            Err(lost) => return Some(Err(lost.to_string())),
        };
        if !std::mem::replace(&mut told, true) {
            tracing::warn!(
                path = %place.path.display(),
                "no disk space to open a log; waiting for free space"
            );
        }
        tokio::select! {
            () = context.stop.cancelled() => return None,
            // The partition was stopped or deleted.
            _ = directives.wait_for(|wanted| !matches!(wanted, Directive::Run(..))) => {
                return Some(Err(full));
            }
            () = tokio::time::sleep(ROOM_AGAIN) => {}
        }
    }
}

async fn retire_log(context: &Arc<Context>, partition: &Partition) {
    let (context, id, log) = (Arc::clone(context), partition.id, partition.log().map(Arc::clone));
    let evidence = set_aside::evidence(&context.cluster.images().borrow(), context.node_id, id);
    let opened_in = partition.directory().filter(|_| log.is_some());
    let retired = blocking(move || {
        if let Some(log) = log {
            // The journal forgets the log, so its segments must have every record.
            if evidence.is_none()
                && let Err(error) = log.close()
            {
                tracing::debug!(partition = %id, %error, "the log is already closed or offline");
            }
            log.discard();
        }
        logs::retire(&context, id, opened_in, evidence);
    });
    // A panic has been logged.
    let _ = retired.await;
}
