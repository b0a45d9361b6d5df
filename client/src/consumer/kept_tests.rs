//! A member keeps reading the partitions it retains while others join and leave.

use super::*;
use crate::testing::Cluster;
use crate::testing::time::until;
use std::collections::BTreeSet;

const PARTITIONS: u32 = 4;

async fn member(cluster: &Cluster) -> Consumer {
    tests::member(cluster).await.build().await.expect("built")
}

fn reads(consumer: &Consumer) -> BTreeSet<u32> {
    consumer.assignment().iter().map(|partition| partition.partition).collect()
}

/// Lets all members poll, as applications do, until each reads `each` partitions and has one
/// stream for each of them.
async fn share(cluster: &Cluster, members: &[&Consumer], each: usize, streams: usize) {
    let is_so = || {
        let opened = cluster.state.lock().consumed_from.len();
        assert!(opened <= streams, "{opened} streams, {streams} are enough");
        opened == streams && members.iter().all(|member| reads(member).len() == each)
    };
    let asking = async {
        let asking = members.iter().map(|member| async {
            loop {
                member.next_batch().await.expect("readable").expect("not closed");
            }
        });
        futures::future::join_all(asking).await
    };
    tokio::select! {
        () = until("the members share the partitions", is_so) => {}
        _ = asking => unreachable!("they ask for ever"),
    }
}

/// A joining member takes over some partitions and a leaving one releases its own. Only
/// partitions that move get a new stream.
#[tokio::test(start_paused = true)]
async fn what_a_member_keeps_is_read_by_the_same_stream() {
    let cluster = Cluster::start(1, PARTITIONS as usize).await;
    for index in 0..PARTITIONS as usize {
        cluster.write(index, (0..10).map(|n| n.to_string()));
    }
    let first = member(&cluster).await;
    share(&cluster, &[&first], 4, 4).await;
    let second = member(&cluster).await;
    share(&cluster, &[&first, &second], 2, 6).await;
    let kept = reads(&first);
    assert!(kept.is_disjoint(&reads(&second)));
    second.close().await.expect("closed");
    share(&cluster, &[&first], 4, 8).await;
    assert!(kept.is_subset(&reads(&first)));
    first.close().await.expect("closed");
    assert_eq!(cluster.state.lock().consumed_from.len(), 8);
}
