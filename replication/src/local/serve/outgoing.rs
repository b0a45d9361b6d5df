//! Orders responses on their way to the socket: live traffic first.
//!
//! There are two short queues, because a response that is in one can no longer be overtaken.
//! gRPC takes from them when the connection has room.

use futures::Stream;
use ottla_proto::internal::v1::ReplicateResponse;
use ottla_proto::internal::v1::replicate_response::Message as Body;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::sync::mpsc::{self, Receiver, Sender};
use tonic::Status;

/// Groups of responses to in-sync followers between the log and the socket. Each holds about one
/// turn's bytes, or one batch.
const LIVE_ON_THE_WAY: usize = 4;

/// The same for all other traffic. A live record may have to wait for what is queued here, so
/// it is one response at most.
const CATCH_UP_ON_THE_WAY: usize = 1;

type Answer = Result<ReplicateResponse, Status>;

/// Takes groups of responses, which share a write to the socket.
pub(super) type Responses = Sender<Vec<Answer>>;

/// The sending ends of the queues.
#[derive(Clone)]
pub(super) struct Queues {
    pub(super) live: Responses,
    pub(super) catch_up: Responses,
}

/// The receiving end, from which gRPC takes.
pub(super) struct Outgoing {
    group: std::vec::IntoIter<Answer>,
    live: Receiver<Vec<Answer>>,
    catch_up: Receiver<Vec<Answer>>,
}

pub(super) fn queues() -> (Queues, Outgoing) {
    let (live, from_live) = mpsc::channel(LIVE_ON_THE_WAY);
    let (catch_up, from_catch_up) = mpsc::channel(CATCH_UP_ON_THE_WAY);
    let outgoing =
        Outgoing { group: Vec::new().into_iter(), live: from_live, catch_up: from_catch_up };
    (Queues { live, catch_up }, outgoing)
}

pub(super) fn answer(body: Body) -> Answer {
    Ok(ReplicateResponse { message: Some(body) })
}

impl Stream for Outgoing {
    type Item = Answer;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Answer>> {
        loop {
            if let Some(answer) = self.group.next() {
                return Poll::Ready(Some(answer));
            }
            let Some(group) = ready!(self.poll_group(context)) else { return Poll::Ready(None) };
            self.group = group.into_iter();
        }
    }
}

impl Outgoing {
    fn poll_group(&mut self, context: &mut Context<'_>) -> Poll<Option<Vec<Answer>>> {
        if let Poll::Ready(Some(group)) = self.live.poll_recv(context) {
            return Poll::Ready(Some(group));
        }
        match self.catch_up.poll_recv(context) {
            // Both queues are closed together.
            Poll::Ready(None) if self.live.is_closed() && self.live.is_empty() => Poll::Ready(None),
            Poll::Ready(None) => Poll::Pending,
            ready => ready,
        }
    }
}
