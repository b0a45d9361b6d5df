//! The responses of a follower's connection, which gRPC takes when the socket has space.
//!
//! Live traffic is read from memory at that moment, for all partitions that have any. Other traffic
//! waits in two queues of one response each.

use crate::flow::Traffic;
use crate::local::serve::read;
use crate::local::state::session::Session;
use crate::local::state::throttle::Traffics;
use futures::Stream;
use ottla_proto::internal::v1::ReplicateResponse;
use ottla_proto::internal::v1::replicate_response::Message as Body;
use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};
use tokio::sync::mpsc::{self, Receiver, Sender};
use tokio::sync::oneshot;
use tonic::Status;

/// Limits for the live traffic that is read at a time, before the queues get their turn.
const GROUP_RESPONSES: usize = 256;
const GROUP_BYTES: usize = 512 * 1024;

type Answer = Result<ReplicateResponse, Status>;

/// Has space again only when its response can no longer be overtaken.
pub(super) type Responses = Sender<Answer>;

/// The sending ends of the queues.
#[derive(Clone)]
pub(super) struct Queues {
    pub(super) lagging: Responses,
    pub(super) catch_up: Responses,
}

pub(super) struct Outgoing {
    group: VecDeque<Answer>,
    /// Weak, so that a follower that reads nothing keeps no log open.
    session: Weak<Session>,
    greeted: oneshot::Receiver<Weak<Session>>,
    traffics: Arc<Traffics>,
    lagging: Receiver<Answer>,
    catch_up: Receiver<Answer>,
}

/// `greeted` delivers the session once the follower has identified itself.
pub(super) fn queues(
    greeted: oneshot::Receiver<Weak<Session>>,
    traffics: Arc<Traffics>,
) -> (Queues, Outgoing) {
    let ((to_lagging, lagging), (to_catch_up, catch_up)) = (mpsc::channel(1), mpsc::channel(1));
    let outgoing = Outgoing {
        group: VecDeque::new(),
        session: Weak::new(),
        greeted,
        traffics,
        lagging,
        catch_up,
    };
    (Queues { lagging: to_lagging, catch_up: to_catch_up }, outgoing)
}

pub(super) fn answer(body: Body) -> Answer {
    Ok(ReplicateResponse { message: Some(body) })
}

impl Stream for Outgoing {
    type Item = Answer;

    fn poll_next(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<Option<Answer>> {
        if self.group.is_empty() && !self.fill(task) {
            return Poll::Ready(None);
        }
        self.group.pop_front().map_or(Poll::Pending, |answer| Poll::Ready(Some(answer)))
    }
}

impl Outgoing {
    /// Returns false if the connection has ended.
    fn fill(&mut self, task: &mut Context<'_>) -> bool {
        if !self.greeted.is_terminated()
            && let Poll::Ready(Ok(session)) = Pin::new(&mut self.greeted).poll(task)
        {
            self.session = session;
        }
        let mut owes_catch_up = false;
        if let Some(session) = self.session.upgrade() {
            while self.group.is_empty() && session.has_live(task.waker()) {
                self.read_live(&session);
                owes_catch_up = session.owes_catch_up();
            }
        }
        match self.lagging.poll_recv(task) {
            Poll::Ready(Some(answer)) => self.group.push_back(answer),
            Poll::Ready(None) => return false,
            Poll::Pending => {}
        }
        if (self.group.is_empty() || owes_catch_up)
            && let Poll::Ready(answer) = self.catch_up.poll_recv(task)
        {
            self.group.extend(answer);
        }
        true
    }

    fn read_live(&mut self, session: &Session) {
        let answers = std::iter::from_fn(|| session.next_answer()).take(GROUP_RESPONSES);
        self.group.extend(answers.map(answer));
        let mut bytes = 0;
        while self.group.len() < GROUP_RESPONSES && bytes < GROUP_BYTES {
            let Some(turn) = session.next(Traffic::Live) else { break };
            let read = read::from_memory(&turn);
            bytes += read.bytes();
            self.group.extend(session.finish(&turn, read).map(answer));
            session.release(&turn);
        }
        self.traffics.count(Traffic::Live, bytes);
    }
}
