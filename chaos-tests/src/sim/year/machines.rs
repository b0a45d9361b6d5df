//! The machines of the cluster, as an operator or an accident handles them.

use crate::damage::Files;
use crate::sim::cluster::Cluster;
use crate::sim::cluster::control::Control;
use crate::sim::trace;
use rand::seq::SliceRandom as _;
use std::time::Duration;
use tokio::time::sleep;

#[derive(Clone)]
pub(super) struct Machines {
    pub(super) control: Control,
    /// The nodes from 1 to this one vote.
    pub(super) voters: u64,
    /// Includes the learner, while there is one.
    pub(super) count: u64,
}

impl Machines {
    pub(super) fn new(control: Control, voters: u64) -> Self {
        Self { control, voters, count: voters }
    }

    /// Returns all nodes in random order.
    pub(super) fn shuffled(&self) -> Vec<u64> {
        let mut nodes = Vec::from_iter(1..=self.count);
        nodes.shuffle(&mut rand::rng());
        nodes
    }

    async fn each(&self, what: &str, nodes: &[u64], act: fn(&mut Cluster, u64)) {
        trace::told(&format!("year: {what} {nodes:?}"));
        let nodes = nodes.to_vec();
        self.control
            .run(move |cluster| nodes.into_iter().for_each(|node| act(cluster, node)))
            .await;
    }

    pub(super) async fn start(&self, nodes: &[u64]) {
        self.each("starting", nodes, Cluster::start).await;
    }

    pub(super) async fn kill(&self, nodes: &[u64]) {
        self.each("killing", nodes, Cluster::kill).await;
    }

    pub(super) async fn cut_power(&self, nodes: &[u64]) {
        self.each("cutting the power of", nodes, |cluster, node| {
            cluster.lose_power(node, rand::random())
        })
        .await;
    }

    /// Starts a new or stopped node with an empty disk.
    pub(super) async fn start_blank(&self, node: u64) -> anyhow::Result<()> {
        trace::told(&format!("year: starting {node} with a blank disk"));
        self.control
            .run(move |cluster| match cluster.nodes.contains_key(&node) {
                true => cluster.reformat(node).map(|()| cluster.start(node)),
                false => cluster.add(node),
            })
            .await
    }

    pub(super) async fn snapshot(&self, node: u64) -> std::io::Result<Files> {
        self.control.run(move |cluster| cluster.files(node)).await
    }

    /// Replaces the files of a stopped node.
    pub(super) async fn restore(&self, node: u64, files: Files) -> anyhow::Result<()> {
        trace::told(&format!("year: replacing the files of {node}"));
        self.control.run(move |cluster| cluster.revert(node, &files)).await
    }

    pub(super) async fn skip(&self, duration: Duration) {
        trace::told(&format!("year: skipping {}", humantime::format_duration(duration)));
        self.control.run(move |cluster| cluster.skip(duration)).await;
    }

    /// In half of the calls, cuts the power of a node while `operation` runs.
    pub(super) async fn interrupting<T>(&self, operation: impl Future<Output = T>) -> T {
        let outage = async {
            if rand::random() {
                let node = [rand::random_range(1..=self.voters)];
                sleep(Duration::from_millis(rand::random_range(0..300))).await;
                self.cut_power(&node).await;
                sleep(Duration::from_millis(rand::random_range(100..1_500))).await;
                self.start(&node).await;
            }
        };
        tokio::join!(Box::pin(operation), outage).0
    }
}
