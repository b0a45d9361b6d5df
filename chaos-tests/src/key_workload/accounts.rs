//! Event-sourced bank accounts. Each record has an amount and the balance that its writer computed,
//! so every later load detects a decision on a wrong history.

use super::context::Context;
use super::history::{Call, Outcome, Version, Write};
use anyhow::{Context as _, ensure};
use futures::FutureExt as _;
use ottla_client::{ClientError, KeyedTopic, Record};
use std::sync::Arc;

/// All tellers move to a new account this often, which bounds the cost of a load.
const TICKS_PER_ACCOUNT: u64 = 2_000;

#[derive(Clone, Default)]
struct Account {
    balance: i64,
    version: Version,
}

fn apply(account: Account, record: &Record) -> anyhow::Result<Account> {
    let text = str::from_utf8(record.value.as_deref().unwrap_or_default())?;
    let (amount, stated) = text.split_once(' ').context("a record has no balance")?;
    let balance = account.balance + amount.parse::<i64>()?;
    ensure!(balance == stated.parse::<i64>()?, "the balance is {balance} after {record:?}");
    Ok(Account { balance, version: Some(record.offset) })
}

pub(super) async fn run(context: Arc<Context>, topic: KeyedTopic) -> anyhow::Result<()> {
    while context.pause().await {
        let key = format!("account-{}", context.tick() / TICKS_PER_ACCOUNT);
        let mut attempt = None;
        let decide = |account: &Account| {
            let amount = rand::random_range(-account.balance..100);
            let mut write = context.compare_and_set(&key, account.version);
            write.entries[0].value = Some(format!("{amount} {}", account.balance + amount));
            let record = write.entries[0].to_record();
            // The client decides again only after a conflict.
            if let Some((start, write)) = attempt.replace((context.tick(), write)) {
                context.record(start, Call::Write(Write { outcome: Outcome::Failed, ..write }));
            }
            Ok(vec![record])
        };
        let update = topic.update_from_history(key.clone(), Account::default(), apply, decide);
        let result = match update.boxed().await {
            Ok(appended) => Ok(appended.context("an update wrote nothing")?.base_offset),
            Err(error) => Err(error.downcast::<ClientError>()?),
        };
        if let Some((start, write)) = attempt {
            context.record_write(start, write, result);
        }
    }
    Ok(())
}
