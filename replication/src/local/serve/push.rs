//! Sends a follower the records that are not live traffic.
//!
//! They are read on a blocking thread, at most one turn ahead of the socket. Each kind of traffic has
//! its own loop, so one that waits for its rate limit or for a slow disk does not delay the others.

use crate::flow::{CATCH_UP_TURN_BYTES, PIECE_BYTES, Traffic, is_whole};
use crate::local::serve::outgoing::{Queues, Responses, answer};
use crate::local::serve::read;
use crate::local::state::pacer::metered;
use crate::local::state::session::{Read, Session, Turn};
use crate::local::state::throttle::Traffics;
use crate::pacing::{Priority, STEP_BYTES};
use ottla_host::blocking;
use ottla_proto::internal::v1::Piece;
use ottla_proto::internal::v1::replicate_response::Message as Body;
use std::sync::Arc;

/// Bytes of all partitions in one turn of reading from the disk, which is how far it reads ahead of
/// the socket. A follower writes that much only once, past its journal.
const TURN_BYTES: usize = 512 * 1024;

/// Partitions in such a turn, so that one call of a blocking thread serves many partitions
/// with a small lag.
const PARTITIONS_PER_TURN: usize = 32;

/// Sends until the connection ends.
pub(super) async fn push(session: Arc<Session>, traffics: Arc<Traffics>, queues: Queues) {
    let (session, traffics) = (&session, &*traffics);
    tokio::select! {
        () = session.send_late_watermarks() => {}
        () = from_disk(session, traffics, Traffic::Lagging, &queues.lagging) => {}
        () = from_disk(session, traffics, Traffic::CatchUp, &queues.catch_up) => {}
        () = from_disk(session, traffics, Traffic::Moving, &queues.catch_up) => {}
    }
}

/// Sends records that may only be on the disk.
///
/// A partition read here is released for other loops only when gRPC has taken the records.
/// Otherwise the next record, live by then, could overtake them.
async fn from_disk(
    session: &Arc<Session>,
    traffics: &Traffics,
    traffic: Traffic,
    responses: &Responses,
) {
    loop {
        session.has(traffic).await;
        let throttle = traffics.throttle(traffic);
        let admitted = match throttle {
            Some(throttle) => throttle.admit().await,
            None => None,
        };
        let reader = Arc::clone(session);
        let limit = match traffic {
            _ if admitted.is_some() => CATCH_UP_TURN_BYTES,
            Traffic::Moving => STEP_BYTES,
            _ => TURN_BYTES,
        };
        let (reads, step) =
            match blocking(move || metered(|| read_turns(&reader, traffic, limit))).await {
                Ok(reads) => reads,
                Err(lost) => {
                    tracing::error!(error = %lost, "failed to read records for a follower");
                    return;
                }
            };
        let bytes = reads.iter().map(|(_, read)| read.bytes()).sum();
        traffics.count(traffic, bytes);
        if let Some(throttle) = throttle {
            throttle.take(bytes);
        }
        drop(admitted);
        // Returns the unused credit of all turns before any waits: the other loops may need it.
        let finish = |(turn, read): (Turn, Read)| {
            let is_whole = is_whole(traffic, read.bytes());
            let body = session.finish(&turn, read);
            if let (Some(Body::Append(append)), false) = (&body, is_whole) {
                session.defer(append.record_batches.len());
            }
            (turn, (body, is_whole))
        };
        let (turns, bodies): (Vec<_>, Vec<_>) = reads.into_iter().map(finish).unzip();
        for (body, is_whole) in bodies {
            let sent = match body {
                Some(body) if is_whole => responses.send(answer(body)).await.is_ok(),
                Some(body) => send_in_pieces(session, traffic, responses, body).await,
                None => true,
            };
            if !sent {
                return;
            }
        }
        if responses.reserve().await.is_err() {
            return;
        }
        turns.iter().for_each(|turn| session.release(turn));
        let moved_from = turns
            .first()
            .filter(|_| traffic == Traffic::Moving)
            .and_then(|it| it.partition.directory());
        let pause = moved_from
            .map(|directory| traffics.pacers[directory].pause_after(Priority::Maintenance, step));
        if let Some(pause) = pause.filter(|it| !it.is_zero()) {
            tokio::time::sleep(pause).await;
        }
    }
}

/// Sends a large batch in pieces, each when the schedule allows it. Returns false if
/// the connection has ended.
async fn send_in_pieces(
    session: &Session,
    traffic: Traffic,
    responses: &Responses,
    mut body: Body,
) -> bool {
    if let Body::Append(append) = &mut body {
        let size = if traffic.in_sync() { TURN_BYTES } else { PIECE_BYTES };
        while session.takes_pieces() && append.record_batches.len() > size {
            session.go(traffic, size).await;
            let record_batches = append.record_batches.split_to(size);
            let piece = Piece { partition: append.partition.clone(), record_batches };
            if responses.send(answer(Body::Piece(piece))).await.is_err() {
                return false;
            }
        }
        session.go(traffic, append.record_batches.len()).await;
    }
    responses.send(answer(body)).await.is_ok()
}

fn read_turns(session: &Session, traffic: Traffic, limit: usize) -> Vec<(Turn, Read)> {
    let (mut reads, mut bytes) = (Vec::new(), 0);
    while bytes < limit && reads.len() < PARTITIONS_PER_TURN {
        let Some(mut turn) = session.next(traffic) else { break };
        turn.max_bytes = turn.max_bytes.min(limit - bytes);
        let read = read::from_disk(&turn);
        bytes += read.bytes();
        reads.push((turn, read));
    }
    reads
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::local::state::clock::Clock;

    use ottla_proto::internal::v1::{Append, Hello};
    use tokio::sync::mpsc;

    const LARGE: usize = 2 * PIECE_BYTES + PIECE_BYTES / 2;

    /// Message sizes in which a large batch arrives at a follower that returns credit as it
    /// reads.
    async fn sizes(takes_pieces: bool) -> Vec<usize> {
        let hello = Hello { credit_bytes: 8 << 20, takes_pieces, ..Hello::default() };
        let session = Session::new(1, &hello, Clock::start());
        let (responses, mut received): (Responses, _) = mpsc::channel(1);
        let append = Append { record_batches: vec![0; LARGE].into(), ..Append::default() };
        let follower = async {
            let mut sizes = Vec::new();
            loop {
                let response = received.recv().await.expect("more").expect("an answer");
                let (size, last) = match response.message.expect("a message") {
                    Body::Piece(piece) => (piece.record_batches.len(), false),
                    Body::Append(append) => (append.record_batches.len(), true),
                    other => panic!("{other:?}"),
                };
                sizes.push(size);
                if last {
                    return sizes;
                }
                session.add_credit(size as u64);
            }
        };
        let leader = send_in_pieces(&session, Traffic::CatchUp, &responses, Body::Append(append));
        let (sent, sizes) = tokio::join!(leader, follower);
        assert!(sent);
        sizes
    }

    /// Other traffic gets in between the pieces. A follower of an older release gets the batch
    /// whole.
    #[tokio::test]
    async fn a_large_batch_is_cut_for_who_understands_it() {
        assert_eq!(sizes(true).await, [PIECE_BYTES, PIECE_BYTES, PIECE_BYTES / 2]);
        assert_eq!(sizes(false).await, [LARGE]);
    }
}
