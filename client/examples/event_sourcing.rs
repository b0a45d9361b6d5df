//! Event-sourced bank accounts with competing writers. The log has only deposits and withdrawals.
//! Each teller loads an account's events, decides, and appends on condition that there is no newer
//! one, so no account is ever overdrawn.
//!
//!     ottla dev --apply client/examples/cluster.toml    # in another terminal
//!     cargo run -p ottla-client --example event_sourcing

#![allow(clippy::print_stdout)] // what it is for

use futures::future::try_join_all;
use ottla_client::{Client, HistoryOptions, KeyedTopic, ProducerRecord, Record};

type Error = Box<dyn std::error::Error>;

const ACCOUNTS: [&str; 3] = ["alice", "bob", "carol"];
const TELLERS: usize = 8;

#[tokio::main]
async fn main() -> Result<(), Error> {
    let client = Client::from_env().await?;
    let accounts = client.keys("demo-accounts");
    for account in ACCOUNTS {
        book(&accounts, account, 100).await?;
        let withdrawals = try_join_all((0..TELLERS).map(|_| book(&accounts, account, -30))).await?;
        let paid = withdrawals.into_iter().filter(|is_paid| *is_paid).count();
        let events = accounts.history(account, HistoryOptions::default()).await?.records;
        let balance = events.iter().try_fold(0, apply)?;
        println!("{account}: {paid} of {TELLERS} withdrawals paid, balance {balance}");
    }
    Ok(())
}

fn apply(balance: i64, event: &Record) -> Result<i64, Error> {
    Ok(balance + event.value_str().parse::<i64>()?)
}

/// Returns false if the account does not cover the amount.
async fn book(accounts: &KeyedTopic, account: &'static str, amount: i64) -> Result<bool, Error> {
    let decide = |balance: &i64| {
        let event = ProducerRecord::value(amount.to_string());
        Ok(if balance + amount < 0 { vec![] } else { vec![event] })
    };
    Ok(accounts.update_from_history(account, 0, apply, decide).await?.is_some())
}
