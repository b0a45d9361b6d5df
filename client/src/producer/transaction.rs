//! Transactions: records of several partitions, and offsets of a consumer, that count all or not
//! at all.
//!
//! A producer has one transaction at a time. Its epoch is that of all its batches, and the next one
//! has the next epoch, which the coordinator gives when it ends (KIP-890). The first batch that is
//! not written dooms the transaction: what waits behind it is not sent.

use super::Producer;
use crate::channel::Connection;
use crate::client::Asked;
use crate::fencing::fenced_call;
use crate::{Client, ClientError, Consumer, ConsumerError};
use ottla_proto::v1::{self, ErrorReason as R};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OwnedMutexGuard;

/// An error in a transaction. The variant determines how the application should recover.
#[derive(Clone, Debug, thiserror::Error)]
pub enum TransactionError {
    /// Another producer has started with the same transactional ID. This producer must stop.
    #[error("another producer has taken over: {0}")]
    Fenced(ClientError),
    /// The transaction was not committed. Retry the work in a new transaction.
    #[error("the transaction is aborted: {0}")]
    Aborted(ClientError),
    /// The consumer's offsets could not be added, for example because it lost its partitions. Abort
    /// the transaction and retry the work in a new one.
    #[error("the offsets are not in the transaction: {0}")]
    Offsets(ConsumerError),
    /// The outcome of the commit is not known yet. Call [`Transaction::commit`] again to find out.
    #[error("it is not known whether the transaction is committed: {0}")]
    Unknown(ClientError),
    /// The request is invalid or not permitted, and had no effect.
    #[error("{0}")]
    Refused(ClientError),
}

/// A producer id and its epoch.
pub(super) type Identity = (i64, i16);

/// What the batches of the open transaction have in common.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Open {
    /// Counts the transactions of this producer.
    pub(super) number: u64,
    pub(super) producer: Identity,
}

/// The transactions of a producer.
pub(super) struct Transactions {
    client: Client,
    pub(super) id: String,
    timeout: Duration,
    state: Mutex<State>,
    /// Taken by the open transaction until it has ended.
    turn: Arc<tokio::sync::Mutex<()>>,
}

#[derive(Default)]
struct State {
    /// For the next transaction.
    next: Option<Identity>,
    /// What the producer was before an error, after which it has to begin again.
    former: Option<Identity>,
    open: Option<Open>,
    begun: u64,
    /// It takes records.
    is_taking: bool,
    /// Something was sent: there is something to end.
    is_used: bool,
    /// Why it cannot be committed.
    doom: Option<ClientError>,
    /// Another producer has taken over, and must not be fenced in return.
    fenced: Option<ClientError>,
    /// Why it is not known whether it is committed.
    doubt: Option<ClientError>,
}

/// With these the coordinator says that a transaction was not committed, whatever it was asked
/// before.
const NOT_COMMITTED: [R; 3] =
    [R::TransactionTimedOut, R::InvalidTransactionState, R::UnknownProducerId];

impl State {
    /// Draws the conclusion from what came of asking to end the transaction of `producer`.
    fn conclude(
        &mut self,
        producer: Identity,
        commit: bool,
        ended: Result<Identity, ClientError>,
    ) -> Result<(), TransactionError> {
        let error = match ended {
            Ok(next) => {
                (self.next, self.open) = (Some(next), None);
                return Ok(());
            }
            Err(error) => error,
        };
        if error.reason() == Some(R::ProducerFenced) {
            (self.fenced, self.open) = (Some(error.clone()), None);
            return Err(TransactionError::Fenced(error));
        }
        // That this request did nothing says nothing about one before it.
        let is_decided = error.reason().is_some_and(|reason| NOT_COMMITTED.contains(&reason));
        if commit && (error.is_indefinite() || self.doubt.is_some() && !is_decided) {
            self.doubt = Some(error.clone());
            return Err(TransactionError::Unknown(error));
        }
        (self.former, self.open) = (Some(producer), None);
        Err(TransactionError::Aborted(error))
    }
}

impl Transactions {
    pub(super) fn new(client: Client, id: String, timeout: Duration) -> Self {
        Self { client, id, timeout, state: Mutex::default(), turn: Arc::default() }
    }

    pub(super) fn open(&self) -> Option<Open> {
        self.state.lock().open
    }

    pub(super) fn is_taking(&self) -> bool {
        self.state.lock().is_taking
    }

    /// Notes that something is sent in the transaction.
    pub(super) fn uses(&self) {
        self.state.lock().is_used = true;
    }

    /// Notes that something was not written.
    pub(super) fn doom(&self, error: &ClientError) {
        self.state.lock().doom.get_or_insert_with(|| error.clone());
    }

    pub(super) fn doomed(&self) -> Option<ClientError> {
        self.state.lock().doom.clone()
    }

    async fn begin(&self) -> Result<(), ClientError> {
        let (next, former) = {
            let state = self.state.lock();
            if let Some(fenced) = &state.fenced {
                return Err(fenced.clone());
            }
            (state.next, state.former)
        };
        let producer = match next {
            Some(next) => next,
            None => self.init(former).await?,
        };
        let mut state = self.state.lock();
        state.begun += 1;
        let open = Some(Open { number: state.begun, producer });
        *state = State { open, begun: state.begun, is_taking: true, ..State::default() };
        Ok(())
    }

    async fn init(&self, former: Option<Identity>) -> Result<Identity, ClientError> {
        let request = v1::InitTransactionsRequest {
            transactional_id: self.id.clone(),
            timeout_ms: u32::try_from(self.timeout.as_millis()).unwrap_or(u32::MAX),
            expected: former.map(to_wire),
            fencing_token: None,
        };
        let call = fenced_call!(transactions.init_transactions(v1::InitTransactionsRequest));
        let admin = self.client.admin();
        from_wire(
            admin.ask("initializing transactions", Asked::ToChange, request, call).await?.producer,
        )
    }

    /// Ends the open transaction, if there is anything to end.
    async fn end(&self, commit: bool) -> Result<(), TransactionError> {
        let (producer, is_used) = {
            let mut state = self.state.lock();
            let Some(Open { producer, .. }) = state.open else { return Ok(()) };
            // It may be committed, which the next one finds out when it begins.
            if !commit && let Some(doubt) = state.doubt.clone() {
                (state.former, state.open) = (Some(producer), None);
                return Err(TransactionError::Unknown(doubt));
            }
            (producer, state.is_used)
        };
        let ended = match is_used {
            true => self.ask_to_end(producer, commit).await,
            false => Ok(producer),
        };
        self.state.lock().conclude(producer, commit, ended)
    }

    async fn ask_to_end(&self, from: Identity, commit: bool) -> Result<Identity, ClientError> {
        let request = v1::EndTransactionRequest {
            transactional_id: self.id.clone(),
            producer: Some(to_wire(from)),
            commit,
        };
        let call = async |to: Connection, request| to.transactions().end_transaction(request).await;
        let admin = self.client.admin();
        from_wire(
            admin.ask("ending the transaction", Asked::ToChange, request, call).await?.producer,
        )
    }
}

fn to_wire((producer_id, epoch): Identity) -> v1::ProducerIdentity {
    v1::ProducerIdentity { producer_id, producer_epoch: epoch.into() }
}

fn from_wire(told: Option<v1::ProducerIdentity>) -> Result<Identity, ClientError> {
    let told = told.and_then(|told| Some((told.producer_id, told.producer_epoch.try_into().ok()?)));
    told.ok_or_else(|| ClientError::UnexpectedAnswer("the producer is missing".to_owned()))
}

/// An open transaction.
///
/// Every record the producer sends belongs to the transaction until it is committed or aborted.
/// Dropping an open transaction aborts it.
#[must_use = "a transaction that is dropped is aborted"]
pub struct Transaction {
    producer: Producer,
    /// `None` once it has ended.
    turn: Option<OwnedMutexGuard<()>>,
    /// Set when it ends. From then on, the shared state may belong to the next transaction.
    outcome: Option<Outcome>,
}

#[derive(Clone)]
enum Outcome {
    Committed,
    Aborted,
    Failed(TransactionError),
}

impl Producer {
    /// Starts a transaction, first waiting for the previous one to end.
    ///
    /// Requires [`transactional_id`](super::ProducerOptions::transactional_id). The first call
    /// fences other producers with the same ID.
    ///
    /// # Errors
    ///
    /// Returns `Fenced` if another producer has taken over the ID, `Refused` if the request is
    /// invalid or not permitted, and `Aborted` after a transient failure, in which case the call
    /// can be retried.
    pub async fn begin(&self) -> Result<Transaction, TransactionError> {
        let Some(transactions) = &self.shared.context.transactions else {
            let message = "transactions need a transactional id in the producer's options";
            return Err(TransactionError::Refused(ClientError::InvalidArgument(
                message.to_owned(),
            )));
        };
        let turn = Arc::clone(&transactions.turn).lock_owned().await;
        transactions.begin().await.map_err(begin_error)?;
        Ok(Transaction { producer: self.clone(), turn: Some(turn), outcome: None })
    }
}

fn begin_error(error: ClientError) -> TransactionError {
    let has_timed_out = matches!(error, ClientError::DeadlineExceeded { .. });
    if error.reason() == Some(R::ProducerFenced) {
        TransactionError::Fenced(error)
    } else if has_timed_out || error.is_retriable() || error.is_indefinite() {
        TransactionError::Aborted(error)
    } else {
        TransactionError::Refused(error)
    }
}

impl Transaction {
    fn transactions(&self) -> &Transactions {
        self.producer.shared.context.transactions.as_ref().expect("it began with them")
    }

    /// Adds the offsets of all records the consumer has returned so far to the transaction.
    ///
    /// The offsets are committed for the consumer's group when the transaction commits. The
    /// consumer must have a group and use manual commits.
    ///
    /// # Errors
    ///
    /// Returns `Offsets` if the offsets could not be added. Abort the transaction in that case.
    /// Returns `Refused` if no transaction is open.
    pub async fn send_offsets(&self, consumer: &Consumer) -> Result<(), TransactionError> {
        let transactions = self.transactions();
        let open = transactions.open().filter(|_| self.outcome.is_none());
        let Some(Open { producer: (producer_id, epoch), .. }) = open else {
            return Err(TransactionError::Refused(ClientError::Closed));
        };
        transactions.uses();
        let of = v1::TransactionOfProducer {
            transactional_id: transactions.id.clone(),
            producer_id,
            producer_epoch: epoch.into(),
        };
        consumer.commit_in(of).await.map_err(TransactionError::Offsets)
    }

    /// Flushes buffered records and commits the transaction atomically.
    ///
    /// # Errors
    ///
    /// Returns `Aborted` if the transaction was aborted, including when one of its records could
    /// not be written, and `Fenced` if another producer has taken over. Returns `Unknown` if the
    /// outcome is not known yet; call `commit` again to find out.
    pub async fn commit(&mut self) -> Result<(), TransactionError> {
        match &self.outcome {
            Some(Outcome::Committed) => return Ok(()),
            Some(Outcome::Aborted) => return Err(TransactionError::Aborted(aborted())),
            Some(Outcome::Failed(error)) => return Err(error.clone()),
            None => {}
        }
        self.transactions().state.lock().is_taking = false;
        self.producer.flush().await;
        if let Some(error) = self.transactions().doomed() {
            self.abort().await?;
            return Err(TransactionError::Aborted(error));
        }
        let ended = self.transactions().end(true).await;
        if !matches!(ended, Err(TransactionError::Unknown(_))) {
            self.finish(&ended, Outcome::Committed);
        }
        ended
    }

    /// Aborts the transaction, so that none of its records or offsets are committed.
    ///
    /// Does nothing if the transaction has already ended.
    ///
    /// If it processed records from a consumer, rewind that consumer with [`Consumer::seek`].
    ///
    /// # Errors
    ///
    /// Returns:
    ///
    /// - `Fenced` if another producer has taken over.
    /// - `Aborted` if the coordinator did not confirm the abort. It aborts the transaction when the
    ///   next one starts or when this one times out.
    /// - `Unknown` if an earlier call to [`commit`](Self::commit) may have succeeded.
    pub async fn abort(&mut self) -> Result<(), TransactionError> {
        match &self.outcome {
            Some(Outcome::Failed(error @ TransactionError::Unknown(_))) => {
                return Err(error.clone());
            }
            Some(_) => return Ok(()),
            None => {}
        }
        let ended = end_aborted(&self.producer).await;
        self.finish(&ended, Outcome::Aborted);
        ended
    }

    fn finish(&mut self, ended: &Result<(), TransactionError>, success: Outcome) {
        self.outcome = Some(ended.clone().map_or_else(Outcome::Failed, |()| success));
        self.turn = None;
    }
}

fn aborted() -> ClientError {
    ClientError::InvalidArgument("its transaction is aborted".to_owned())
}

async fn end_aborted(producer: &Producer) -> Result<(), TransactionError> {
    let Some(transactions) = &producer.shared.context.transactions else { return Ok(()) };
    transactions.state.lock().is_taking = false;
    // What is not sent yet need not be.
    transactions.doom(&aborted());
    producer.flush().await;
    transactions.end(false).await
}

impl Drop for Transaction {
    fn drop(&mut self) {
        let Some(turn) = self.turn.take() else { return };
        let producer = self.producer.clone();
        // Without a runtime the coordinator aborts it when it has taken too long.
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(async move {
                if let Err(error) = end_aborted(&producer).await {
                    tracing::debug!(%error, "a dropped transaction is left to its coordinator");
                }
                drop(turn);
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_proto::ApiError;

    const PRODUCER: Identity = (7, 3);

    fn open() -> State {
        let open = Some(Open { number: 1, producer: PRODUCER });
        State { open, is_used: true, ..State::default() }
    }

    fn late(indefinite: bool) -> ClientError {
        let (what, within) = ("ending the transaction".to_owned(), Duration::from_secs(30));
        ClientError::DeadlineExceeded { what, within, indefinite, last: None }
    }

    fn told(reason: R) -> ClientError {
        ClientError::Api(Arc::new(ApiError::new(reason, "told")))
    }

    #[test]
    fn a_commit_that_was_not_sent_is_none() {
        let mut state = open();
        let ended = state.conclude(PRODUCER, true, Err(late(false)));
        assert!(matches!(ended, Err(TransactionError::Aborted(_))), "{ended:?}");
        assert_eq!((state.open, state.former), (None, Some(PRODUCER)));
    }

    #[test]
    fn a_commit_stays_in_doubt_until_the_coordinator_tells() {
        let after_doubt = |answer| {
            let mut state = open();
            let first = state.conclude(PRODUCER, true, Err(late(true)));
            assert!(matches!(first, Err(TransactionError::Unknown(_))), "{first:?}");
            let again = state.conclude(PRODUCER, true, Err(late(false)));
            assert!(matches!(again, Err(TransactionError::Unknown(_))), "{again:?}");
            state.conclude(PRODUCER, true, answer)
        };
        assert!(after_doubt(Ok((7, 4))).is_ok());
        for reason in NOT_COMMITTED {
            let ended = after_doubt(Err(told(reason)));
            assert!(matches!(ended, Err(TransactionError::Aborted(_))), "{ended:?}");
        }
    }

    #[test]
    fn a_begin_that_timed_out_can_be_retried() {
        for indefinite in [false, true] {
            assert!(matches!(begin_error(late(indefinite)), TransactionError::Aborted(_)));
        }
        assert!(matches!(begin_error(ClientError::Closed), TransactionError::Refused(_)));
    }
}
