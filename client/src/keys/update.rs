//! Load, decide, append and retry.

use super::{Append, Appended, HistoryOptions, KeyPage, KeyedTopic};
use crate::backoff::{Backoff, Deadline};
use crate::{ClientError, ProducerRecord, Record};
use bytes::Bytes;
use ottla_proto::ApiError;
use ottla_proto::v1::ErrorReason;
use std::ops::ControlFlow::{self, Break, Continue};

/// Options for [`KeyedTopic::update_from_history_with`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FoldOptions {
    /// The initial state is a snapshot that includes the records up to this offset.
    pub snapshot_version: Option<u64>,
    /// Folds the remaining records if some may have been deleted.
    pub allow_incomplete: bool,
}

impl FoldOptions {
    fn check(self, page: &KeyPage) -> Result<(), ClientError> {
        let cleaned = page.cleaned_offset;
        let message = if !(page.is_complete || self.allow_incomplete) {
            format!(
                "the key's history may lack records below offset {cleaned}: start from a later snapshot, \
                 or set `allow_incomplete`"
            )
        } else if self.snapshot_version > page.version && self.snapshot_version >= Some(cleaned) {
            "the snapshot is newer than the key's last record".to_owned()
        } else {
            return Ok(());
        };
        Err(ApiError::new(ErrorReason::OffsetOutOfRange, message)
            .with("cleaned_offset", cleaned)
            .into())
    }
}

impl KeyedTopic {
    /// Appends the records that `decide` returns for the key's latest record. If another writer was
    /// faster, it reads and decides again. Records without a key get this one. Returns `None` if
    /// `decide` returns no records.
    ///
    /// # Errors
    ///
    /// Returns the error of `decide` or of [`append`](Self::append). That is a conflict only if they
    /// have continued for the whole request timeout.
    pub async fn update<E: From<ClientError>>(
        &self,
        key: impl Into<Bytes>,
        mut decide: impl FnMut(Option<&Record>) -> Result<Vec<ProducerRecord>, E>,
    ) -> Result<Option<Appended>, E> {
        let mut attempts = Attempts::new(self, key.into());
        loop {
            let latest = self.get(attempts.key.clone()).await?;
            let records = decide(latest.as_ref())?;
            if let Break(appended) = attempts.append(latest.map(|it| it.offset), records).await? {
                return Ok(appended);
            }
        }
    }

    /// Like [`update`](Self::update), but decides on a state: `apply` adds each of the key's records to
    /// `initial`, oldest first. After a conflict, only the new records are read.
    ///
    /// # Errors
    ///
    /// Fails like [`update`](Self::update), with the error of `apply`, or with `OFFSET_OUT_OF_RANGE` if
    /// records of the key may have been deleted.
    pub async fn update_from_history<S: Clone, E: From<ClientError>>(
        &self,
        key: impl Into<Bytes>,
        initial: S,
        apply: impl FnMut(S, &Record) -> Result<S, E>,
        decide: impl FnMut(&S) -> Result<Vec<ProducerRecord>, E>,
    ) -> Result<Option<Appended>, E> {
        self.update_from_history_with(key, initial, FoldOptions::default(), apply, decide).await
    }

    /// Like [`update_from_history`](Self::update_from_history), from a snapshot or with an incomplete
    /// history.
    ///
    /// # Errors
    ///
    /// Also fails with `OFFSET_OUT_OF_RANGE` if the snapshot is newer than the key, as after a restore.
    pub async fn update_from_history_with<S: Clone, E: From<ClientError>>(
        &self,
        key: impl Into<Bytes>,
        initial: S,
        fold: FoldOptions,
        mut apply: impl FnMut(S, &Record) -> Result<S, E>,
        mut decide: impl FnMut(&S) -> Result<Vec<ProducerRecord>, E>,
    ) -> Result<Option<Appended>, E> {
        let mut attempts = Attempts::new(self, key.into());
        let from = fold.snapshot_version.map(|it| it.saturating_add(1));
        let (mut state, mut version, mut options) =
            (initial.clone(), None, HistoryOptions { from, ..Default::default() });
        loop {
            let page = self.history(attempts.key.clone(), options).await?;
            fold.check(&page)?;
            if page.version < std::mem::replace(&mut version, page.version) {
                // The records that were applied have been deleted.
                (state, options.from) = (initial.clone(), from);
                continue;
            }
            state = page.records.iter().try_fold(state, &mut apply)?;
            options.from = page.next.map_or(version.map(|it| it + 1), |next| next.from).max(from);
            if page.next.is_none() {
                let records = decide(&state)?;
                if let Break(appended) = attempts.append(version, records).await? {
                    return Ok(appended);
                }
            }
        }
    }
}

struct Attempts<'a> {
    topic: &'a KeyedTopic,
    key: Bytes,
    /// From the first conflict on.
    retries: Option<(Backoff, Deadline)>,
}

impl<'a> Attempts<'a> {
    fn new(topic: &'a KeyedTopic, key: Bytes) -> Self {
        Self { topic, key, retries: None }
    }

    /// Continues after a conflict and its backoff.
    async fn append(
        &mut self,
        version: Option<u64>,
        mut records: Vec<ProducerRecord>,
    ) -> Result<ControlFlow<Option<Appended>>, ClientError> {
        if records.is_empty() {
            return Ok(Break(None));
        }
        for record in &mut records {
            record.key.get_or_insert_with(|| self.key.clone());
        }
        let conflict = match self
            .topic
            .append(Append::new(records).expect_version(self.key.clone(), version))
            .await
        {
            Err(error) if error.conflict().is_some() => error,
            result => return result.map(|it| Break(Some(it))),
        };
        match &mut self.retries {
            None => self.retries = Some((Backoff::default(), self.topic.client.deadline())),
            Some((_, deadline)) if deadline.is_over() => return Err(conflict),
            Some((backoff, deadline)) => deadline.sleep(backoff.next()).await,
        }
        Ok(Continue(()))
    }
}
