//! Transactions of real processes: all of one counts, or nothing, whichever nodes are killed.

use crate::plain::{ottla, succeeded};
use anyhow::Context as _;
use ottla_chaos::process::{Cluster, ottla as operate, wait_until};
use ottla_chaos::transfers::{self, Bank};
use ottla_client::processing::exactly_once;
use ottla_client::{
    Client, ClientOptions, ConsumedBatch, Consumer, HostPort, IsolationLevel, Producer,
    ProducerOptions, ProducerRecord, StartPosition, TransactionError, v1,
};
use ottla_proto::v1::ErrorReason as R;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// How long the last transfers and reading all of them may take.
const CLOSES_WITHIN: Duration = Duration::from_secs(60);

async fn client(cluster: &Cluster) -> anyhow::Result<Client> {
    let nodes = HostPort::parse_list(&cluster.bootstrap().join(","))?;
    Ok(Client::connect(&nodes, ClientOptions::default()).await?)
}

fn teller(client: &Client, id: &str) -> Producer {
    let transactional_id = Some(id.to_owned());
    Producer::new(client, ProducerOptions { transactional_id, ..ProducerOptions::default() })
}

/// All values of a topic's partitions that a reader sees, once no transaction is open in them.
async fn values(
    client: &Client,
    topic: &str,
    partitions: u32,
    isolation: IsolationLevel,
) -> anyhow::Result<Vec<String>> {
    let mut values = Vec::new();
    for partition in 0..partitions {
        let all = transfers::values(client, topic, partition, isolation);
        values.extend(timeout(CLOSES_WITHIN, all).await??.into_values());
    }
    Ok(values)
}

/// Leaders of accounts and coordinators of transactions are killed while money moves. Each
/// transfer is there as a whole, once, if it was committed, and not at all otherwise.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn money_is_moved_or_stays() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(3).await?;
    cluster.create_topic(transfers::TOPIC, transfers::ACCOUNTS, &[]).await?;
    let client = client(&cluster).await?;
    let bank = Bank::open(client.clone(), vec![client; 3]).await?;
    let go_on = async || {
        let enough = bank.committed() + 30;
        wait_until("money moves", async || {
            let now = bank.committed();
            anyhow::ensure!(now >= enough, "{now} of {enough} transfers");
            Ok(())
        })
        .await
    };
    go_on().await?;
    for round in 0..3 {
        // Of an account, and so of some transactional ids as well.
        let leader = cluster.leader(transfers::TOPIC, round).await?;
        cluster.node(leader).kill()?;
        go_on().await?;
        cluster.node(leader).start()?;
        cluster.wait_healthy().await?;
        go_on().await?;
    }
    let figures = bank.close(Instant::now() + CLOSES_WITHIN).await?;
    assert!(figures.committed >= 210 && figures.aborted > 0, "{figures}");
    Ok(())
}

/// Doubles numbers, until the consumer is closed or another has taken its place.
async fn double(client: Client, id: String) -> anyhow::Result<()> {
    let consumer = Consumer::builder(&client).group("doublers").subscribe(["numbers"]);
    let consumer = consumer.manual_commit().isolation(IsolationLevel::ReadCommitted);
    let consumer = consumer.options(|options| options.max_batch_records = 10).build().await?;
    let producer = teller(&client, &id);
    let doubles = producer.topic("doubles").await?;
    let handle = async |batch: ConsumedBatch| {
        for record in batch.records {
            let number: u64 = std::str::from_utf8(&record.value.context("a value")?)?.parse()?;
            drop(doubles.send(ProducerRecord::value((2 * number).to_string())).await?);
        }
        anyhow::Ok(())
    };
    exactly_once(&consumer, &producer, handle).await?;
    Ok(())
}

/// Two members of a group process numbers, one of them is replaced, and nodes are killed. Each
/// number has one result.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_record_has_one_result() -> anyhow::Result<()> {
    const NUMBERS: u64 = 2_000;
    let mut cluster = Cluster::start(3).await?;
    cluster.create_topic("numbers", 4, &[]).await?;
    cluster.create_topic("doubles", 2, &[]).await?;
    let client = client(&cluster).await?;
    let writer = Producer::new(&client, ProducerOptions::default());
    let numbers = writer.topic("numbers").await?;
    for number in 0..NUMBERS {
        drop(numbers.send(ProducerRecord::value(number.to_string())).await?);
    }
    writer.flush().await;
    let [first, second] =
        ["a", "b"].map(|id| tokio::spawn(double(client.clone(), format!("doubler-{id}"))));
    let results = async |least: u64| {
        wait_until("results are there", async || {
            let isolation = IsolationLevel::ReadCommitted;
            let mut ends = 0;
            for partition in 0..2 {
                ends +=
                    client.offset_seen("doubles", partition, StartPosition::End, isolation).await?;
            }
            anyhow::ensure!(ends >= least, "{ends} of {least}");
            Ok(())
        })
        .await
    };
    results(300).await?;
    // In the middle of a transaction, most likely. Its successor fences it.
    first.abort();
    let third = tokio::spawn(double(client.clone(), "doubler-a".to_owned()));
    let leader = cluster.leader("doubles", 0).await?;
    cluster.node(leader).kill()?;
    let mut seen = Vec::new();
    wait_until("all numbers have results", async || {
        let found = values(&client, "doubles", 2, IsolationLevel::ReadCommitted).await?;
        seen = found.iter().map(|value| value.parse()).collect::<Result<Vec<u64>, _>>()?;
        anyhow::ensure!(seen.len() as u64 >= NUMBERS, "{} of {NUMBERS}", seen.len());
        Ok(())
    })
    .await?;
    seen.sort_unstable();
    assert_eq!(seen, (0..NUMBERS).map(|number| 2 * number).collect::<Vec<_>>());
    assert!(!second.is_finished() && !third.is_finished(), "they wait for more");
    second.abort();
    third.abort();
    Ok(())
}

/// A program is gone in the middle of a transaction, and readers of committed records wait.
#[tokio::test]
async fn a_transaction_that_hangs_is_shown_and_aborted() -> anyhow::Result<()> {
    let cluster = Cluster::start(1).await?;
    cluster.create_topic("accounts", 1, &[]).await?;
    let client = client(&cluster).await?;
    let producer = teller(&client, "ann");
    let accounts = producer.topic("accounts").await?;
    let mut transaction = producer.begin().await?;
    accounts.send(ProducerRecord::value("1")).await?.await?;
    let plain = Producer::new(&client, ProducerOptions::default()).topic("accounts").await?;
    plain.send(ProducerRecord::value("2")).await?.await?;
    let bootstrap = cluster.bootstrap();
    let consume = ["consume", "accounts", "--until", "end", "--isolation", "read-committed"];
    let seen = || succeeded(ottla(&cluster, &consume, b"")?);
    assert_eq!(seen()?, b"", "it waits behind the open one");

    let listed = operate(&bootstrap, &["transaction", "list"])?;
    let ann = &listed["transactions"][0];
    assert_eq!((&ann["transactional_id"], &ann["state"]), (&"ann".into(), &"ongoing".into()));
    let described = operate(&bootstrap, &["transaction", "describe", "ann"])?;
    assert_eq!(described["partitions"][0]["topic"], "accounts");
    wait_until("the metrics tell", async || {
        let told = cluster.nodes()[0].get("/metrics").await?;
        anyhow::ensure!(told.contains("\nottla_transactions_open 1\n"), "{told}");
        Ok(())
    })
    .await?;
    operate(&bootstrap, &["transaction", "abort", "ann"])?;
    wait_until("readers go on", async || {
        let seen = seen()?;
        anyhow::ensure!(seen == b"2\n", "{seen:?}");
        Ok(())
    })
    .await?;
    let late = transaction.commit().await;
    assert!(matches!(late, Err(TransactionError::Fenced(_))), "{late:?}");
    Ok(())
}

/// What is wrong is refused with a reason, and changes nothing.
#[tokio::test]
async fn wrong_requests_are_refused_by_name() -> anyhow::Result<()> {
    let cluster = Cluster::start(1).await?;
    cluster.create_topic("accounts", 1, &[]).await?;
    let client = client(&cluster).await?;
    let old = teller(&client, "ann");
    let accounts = old.topic("accounts").await?;
    let outside = accounts.send(ProducerRecord::value("1")).await.err().context("refused")?;
    assert!(outside.to_string().contains("no transaction is open"), "{outside}");
    let mut transaction = old.begin().await?;
    drop(accounts.send(ProducerRecord::value("1")).await?);
    old.flush().await;

    // Another one takes over, and the transaction of the first is aborted.
    let new = teller(&client, "ann");
    new.begin().await?.commit().await?;
    let fenced = transaction.commit().await;
    assert!(matches!(fenced, Err(TransactionError::Fenced(_))), "{fenced:?}");
    let again = transaction.commit().await;
    assert!(matches!(again, Err(TransactionError::Fenced(_))), "{again:?}");
    assert!(matches!(old.begin().await, Err(TransactionError::Fenced(_))), "for good");

    // The handle of an ended transaction has no effect on the next one.
    let mut ended = new.begin().await?;
    ended.abort().await?;
    let mut next = new.begin().await?;
    assert!(matches!(ended.commit().await, Err(TransactionError::Aborted(_))));
    ended.abort().await?;
    next.commit().await?;
    let none = values(&client, "accounts", 1, IsolationLevel::ReadCommitted).await?;
    assert_eq!(none, Vec::<String>::new());
    let all = values(&client, "accounts", 1, IsolationLevel::ReadUncommitted).await?;
    assert_eq!(all, ["1"]);

    let mut calls = cluster.transaction_client(1)?;
    let mut reasons = BTreeSet::new();
    for (transactional_id, timeout_ms) in
        [("", 0), (&*"x".repeat(1_000_000), 0), ("ann", 15 * 60_000 + 1)]
    {
        let transactional_id = transactional_id.to_owned();
        let request =
            v1::InitTransactionsRequest { transactional_id, timeout_ms, ..Default::default() };
        let refused = calls.init_transactions(request).await.err().context("refused")?;
        reasons.insert(ottla_proto::ApiError::from_status(&refused).reason.as_str_name());
    }
    let expected = [R::InvalidRequest, R::InvalidTransactionTimeout].map(|r| r.as_str_name());
    assert_eq!(reasons, BTreeSet::from(expected));
    for (transactional_id, producer_id, reason) in
        [("nobody", 1, R::UnknownProducerId), ("ann", 999_999, R::UnknownProducerId)]
    {
        let producer = Some(v1::ProducerIdentity { producer_id, producer_epoch: 0 });
        let transactional_id = transactional_id.to_owned();
        let end = v1::EndTransactionRequest { transactional_id, producer, commit: true };
        let refused = calls.end_transaction(end).await.err().context("refused")?;
        assert_eq!(ottla_proto::ApiError::from_status(&refused).reason, reason);
    }
    Ok(())
}
