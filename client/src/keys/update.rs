//! Load, decide, append and retry.

use super::{Append, Appended, HistoryOptions, KeyedTopic};
use crate::backoff::{Backoff, Deadline};
use crate::{ClientError, ProducerRecord, Record};
use bytes::Bytes;
use std::ops::ControlFlow::{self, Break, Continue};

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
    /// Fails like [`update`](Self::update), or with the error of `apply`.
    pub async fn update_from_history<S: Clone, E: From<ClientError>>(
        &self,
        key: impl Into<Bytes>,
        initial: S,
        mut apply: impl FnMut(S, &Record) -> Result<S, E>,
        mut decide: impl FnMut(&S) -> Result<Vec<ProducerRecord>, E>,
    ) -> Result<Option<Appended>, E> {
        let mut attempts = Attempts::new(self, key.into());
        let (mut state, mut version, mut options) =
            (initial.clone(), None, HistoryOptions::default());
        loop {
            let page = self.history(attempts.key.clone(), options).await?;
            if page.version < std::mem::replace(&mut version, page.version) {
                // The records that were applied have been deleted.
                (state, options.from) = (initial.clone(), None);
                continue;
            }
            state = page.records.iter().try_fold(state, &mut apply)?;
            options.from = page.next.map_or(version.map(|it| it + 1), |next| next.from);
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
