//! Times the controller's decisions for 100 simulated brokers and 200,000 tiered partitions. There
//! is no network and no disk, so the times are lower bounds.
//!
//! `cargo run --release -p ottla-metadata --example scale`

#![expect(clippy::print_stdout, reason = "it prints a report")]

use ottla_metadata::controller::{
    Command, Controller, ControllerOptions, CreateTopic, Heartbeat, PlacementCommand,
    RegisterBroker, RemoteCommand,
};
use ottla_metadata::image::{Delta, Image};
use ottla_metadata::planner::{self, DiskUsage, Inputs, ReplicaUsage, Scheduler, Usage};
use ottla_metadata::records::{
    BucketClaim, FeatureLevels, ManifestSummary, MetadataRecord, ObjectId, ObjectSpan, RemoteLog,
};
use ottla_proto::{DirectoryId, IncarnationId, NodeId, TopicId};
use std::sync::Arc;
use std::time::Instant;
use uuid::Uuid;

const BROKERS: u64 = 100;
const TOPICS: u64 = 2_000;
const PARTITIONS_PER_TOPIC: u32 = 100;
const CLUSTER: &str = "scale";
const CLAIM: BucketClaim = BucketClaim { incarnation: 1, number: 1 };

struct Cluster {
    controller: Controller,
    image: Image,
}

impl Cluster {
    /// Decides each command alone, and computes the change that every node then applies.
    fn run(&mut self, what: &str, commands: Vec<Command>) {
        let (count, started, mut records) = (commands.len(), Instant::now(), Vec::new());
        for command in commands {
            let batch = self.controller.decide_batch(&self.image, vec![command], 0);
            assert!(batch.replies[0].is_ok(), "{what}: {:?}", batch.replies);
            std::hint::black_box(Delta::between(&self.image, &batch.image));
            self.image = batch.image;
            records.extend(batch.records);
        }
        report(what, count, started, &records);
    }

    /// Planning runs on another thread, so only the start of the moves holds the controller.
    fn plan(&mut self, what: &str) {
        let (image, mut usage) = (
            &self.image,
            Usage::from_iter(self.image.brokers.keys().map(|it| (*it, Arc::default()))),
        );
        for (id, partition) in &image.partitions {
            for node in partition.origin() {
                let replica = ReplicaUsage {
                    disk: 0,
                    bytes: u64::from(id.index) << 23,
                    traffic: u64::from(id.index) << 10,
                };
                Arc::make_mut(usage.entry(*node).or_default()).replicas.insert(*id, replica);
            }
        }
        for report in usage.values_mut().map(Arc::make_mut) {
            let log_bytes = report.replicas.values().map(|it| it.bytes).sum();
            report.disks.insert(
                0,
                DiskUsage { log_bytes, free_bytes: (4 << 40) - log_bytes, ..Default::default() },
            );
        }
        let inputs = Inputs {
            image,
            usage: &usage,
            mode: image.placement.cluster.mode,
            now_ms: i64::MAX,
            uptime_ms: u64::MAX,
            is_settled: true,
        };
        let started = Instant::now();
        let moves = Scheduler::default().select(inputs, &planner::plan(inputs));
        report(&format!("plan {what}"), 1, started, &[]);
        self.run(
            &format!("start {what}"),
            vec![Command::Placement(PlacementCommand::StartMoves(moves))],
        );
    }

    fn heartbeats(&self) -> Vec<Command> {
        let heartbeat = |node_id| Heartbeat {
            node_id,
            broker_epoch: self.image.brokers[&node_id].epoch,
            metadata_offset: self.image.offset,
            want_fence: false,
            want_shutdown: false,
        };
        self.image.brokers.keys().copied().map(heartbeat).map(Command::Heartbeat).collect()
    }

    /// One for each partition, with numbers of realistic length.
    fn uploads(&self) -> Vec<Command> {
        let (end, bytes, now) = (1 << 30, 1 << 40, 1 << 41);
        let oldest =
            ObjectSpan { from: 0, until: end, bytes, first_timestamp: now, max_timestamp: now };
        let (id, key_id) = (ObjectId { version: 1, nonce: u64::MAX }, u64::MAX);
        let manifest =
            Some(ManifestSummary { id, key_id, objects: 9_000, bytes, max_timestamp: now, oldest });
        let log =
            RemoteLog { version: 1, end, manifest, uploaded_at_ms: now, ..Default::default() };
        let commits = self.image.partitions.iter().map(|(&id, partition)| RemoteCommand::Commit {
            id,
            epoch: partition.leader_epoch,
            claim: CLAIM,
            log: log.clone(),
        });
        commits.map(|commit| Command::Remote(Box::new(commit))).collect()
    }
}

fn report(what: &str, count: usize, started: Instant, records: &[MetadataRecord]) {
    let each_ms = started.elapsed().as_secs_f64() * 1e3 / count as f64;
    let bytes: usize = records.iter().map(|record| record.encode().len()).sum();
    let (records, bytes) = (records.len() / count, bytes / count);
    println!("{what:<24}{each_ms:>10.3} ms{records:>9} records{bytes:>11} bytes");
}

fn register(node: u64) -> Command {
    Command::RegisterBroker(RegisterBroker {
        cluster_id: CLUSTER.to_owned(),
        node_id: NodeId(node),
        incarnation: IncarnationId(Uuid::from_u64_pair(1, node)),
        directory: DirectoryId(Uuid::from_u64_pair(2, node)),
        host: format!("node-{node}"),
        port: 7401,
        rack: Some(format!("rack-{}", node % 3)),
        kafka: None,
        listeners: Default::default(),
        levels: FeatureLevels::SUPPORTED,
        previous_broker_epoch: None,
        is_restored: false,
        previous_stream_open: false,
    })
}

fn create(number: u64) -> Command {
    Command::CreateTopic(CreateTopic {
        name: format!("topic-{number}"),
        topic_id: TopicId(Uuid::from_u64_pair(3, number)),
        partitions: PARTITIONS_PER_TOPIC,
        replication_factor: 3,
        configs: [("remote.storage.enable".to_owned(), "true".to_owned())].into(),
        validate_only: false,
        placement_seed: number,
        assignments: Vec::new(),
    })
}

fn main() {
    let (image, levels) = (Image::default(), FeatureLevels::SUPPORTED);
    let options = ControllerOptions {
        new_identity: ottla_proto::ClusterIdentity(uuid::Uuid::from_u128(1)),
        cluster_id: CLUSTER.to_owned(),
        session_timeout_ms: 500,
        levels,
    };
    let mut cluster = Cluster { controller: Controller::activate(options, &image, 0), image };
    cluster.run("register a broker", (1..=BROKERS).map(register).collect());
    cluster.run("unfence a broker", cluster.heartbeats());
    cluster.run("claim the bucket", vec![Command::Remote(Box::new(RemoteCommand::Claim(CLAIM)))]);
    cluster.run("create a topic", (0..TOPICS).map(create).collect());
    cluster.run("commit an upload", cluster.uploads());
    cluster.run("heartbeat", cluster.heartbeats());

    let started = Instant::now();
    std::hint::black_box(cluster.controller.tick(&cluster.image, 0));
    report("tick", 1, started, &[]);

    cluster.run("add a broker", vec![register(BROKERS + 1)]);
    cluster.run("heartbeat after that", cluster.heartbeats());
    cluster.plan("balancing");
    let node_id = NodeId(BROKERS);
    let broker_epoch = cluster.image.brokers[&node_id].epoch;
    cluster.run("fence a broker", vec![Command::BrokerGone { node_id, broker_epoch }]);
    cluster.run("balance leaders", vec![Command::BalanceLeaders]);
    cluster.run(
        "record the outage",
        vec![Command::Placement(PlacementCommand::Observe { now_ms: 0 })],
    );
    cluster.plan("healing");

    let started = Instant::now();
    let snapshot = cluster.image.to_records();
    snapshot.iter().for_each(|record| drop(std::hint::black_box(record.encode())));
    report("encode a snapshot", 1, started, &snapshot);
    let started = Instant::now();
    std::hint::black_box(Image::from_records(&snapshot).expect("a valid snapshot"));
    report("load a snapshot", 1, started, &snapshot);

    let status = std::fs::read_to_string("/proc/self/status").expect("Linux");
    status.lines().filter(|line| line.starts_with("VmHWM")).for_each(|line| println!("{line}"));
}
