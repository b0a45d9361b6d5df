//! The text of the metrics.

use super::encoder::register;
use super::{disks, encoded, groups, logs, replication};
use ottla_broker::group::{Lag, Lags};
use ottla_commitlog::Shared;
use ottla_commitlog::data_dir::{DirectoryState, DirectoryStatus};
use ottla_commitlog::format::{BatchOptions, NewRecord, ValidBatch, encode_batch};
use ottla_commitlog::vfs::{SimVfs, Space};
use ottla_commitlog::{Log, LogConfig, OpenMode};
use ottla_proto::{LeaderEpoch, NodeId};
use ottla_replication::{DiskStatus, Levels, ReplicationFigures, Room, SentBytes};
use prometheus_client::registry::Registry;
use std::path::Path;
use std::sync::Arc;

#[test]
fn shows_what_the_node_did() {
    let shared = Shared::new(Arc::new(SimVfs::new()));
    let log = Log::open(&shared, Path::new("/log"), LogConfig::default(), OpenMode::Clean);
    let log = log.expect("opens").0;
    let records = [NewRecord::default(), NewRecord::default()];
    let batch = encode_batch(&records, &BatchOptions::default()).expect("encodes");
    let size = batch.len();
    let batch = ValidBatch::new(batch, 1 << 20).expect("valid");
    log.append_as_leader(vec![batch], LeaderEpoch(1), 0).expect("appends");
    log.sync().expect("syncs");
    log.read(0, 2, 1).expect("reads");
    let replication = || ReplicationFigures {
        sent: SentBytes { in_sync: 30, catch_up: 20, reassignment: 10 },
        lag: [(NodeId(2), 7), (NodeId(3), 0)].into(),
        produce_bytes: 600,
        produce_bytes_limit: 1000,
    };
    let behind = Lag {
        group: "billing".into(),
        topic: "orders".to_owned(),
        partition: 3,
        records: 41,
        seconds: 1.5,
    };
    let lags = Lags { is_incomplete: false, known: vec![behind], left_out: 2 };
    let disks = || {
        let (path, partitions, state) = ("/d".into(), 1, DirectoryState::Online);
        let directory = DirectoryStatus { path, partitions, state };
        let space = Some(Space { free: 40, total: 1000 });
        let levels = Levels { alert: 150, writes: 50, copies: 25 };
        vec![DiskStatus {
            responsiveness: Default::default(),
            directory,
            space,
            room: Room::NoWrites,
            levels,
            log_bytes: 900,
            set_aside_bytes: 40,
            activity: ottla_replication::DiskActivity { bypasses: 3, ..Default::default() },
        }]
    };
    let mut registry = Registry::with_prefix("ottla");
    register(&mut registry, move |to| {
        disks::encode(to, &disks())?;
        logs::encode(to, &shared)?;
        replication::encode(to, &replication())?;
        groups::encode(to, &lags)
    });
    let text = encoded(&[&registry]).expect("encodes");
    let labels = r#"group="billing",topic="orders",partition="3""#;
    for line in [
        "# TYPE ottla_log_sync_seconds histogram".to_owned(),
        "ottla_log_sync_seconds_count 1".to_owned(),
        "ottla_log_sync_wait_seconds_count 1".to_owned(),
        "ottla_log_sync_seconds_bucket{le=\"+Inf\"} 1".to_owned(),
        "ottla_log_sync_batch_appends_sum 1.0".to_owned(),
        "ottla_log_sync_batch_records_bucket{le=\"1.0\"} 0".to_owned(),
        "ottla_log_sync_batch_records_bucket{le=\"2.0\"} 1".to_owned(),
        format!("ottla_log_sync_batch_bytes_sum {size}.0"),
        "ottla_log_appends_total 1".to_owned(),
        "ottla_log_appended_records_total 2".to_owned(),
        format!("ottla_log_appended_bytes_total {size}"),
        "ottla_log_hot_tail_hits_total 1".to_owned(),
        "ottla_log_hot_tail_misses_total 0".to_owned(),
        "ottla_replication_sent_bytes_total{traffic=\"in_sync\"} 30".to_owned(),
        "ottla_replication_sent_bytes_total{traffic=\"catch_up\"} 20".to_owned(),
        "ottla_replication_sent_bytes_total{traffic=\"reassignment\"} 10".to_owned(),
        "ottla_replication_lag_records{follower=\"2\"} 7".to_owned(),
        "ottla_replication_lag_records{follower=\"3\"} 0".to_owned(),
        "ottla_produce_memory_bytes 600".to_owned(),
        "ottla_produce_memory_limit_bytes 1000".to_owned(),
        format!("ottla_group_lag_records{{{labels}}} 41"),
        format!("ottla_group_lag_seconds{{{labels}}} 1.5"),
        "ottla_group_lag_left_out_partitions 2".to_owned(),
        r#"ottla_disk_online{directory="/d"} 1"#.to_owned(),
        r#"ottla_disk_low{directory="/d"} 1"#.to_owned(),
        r#"ottla_disk_refuses_writes{directory="/d"} 1"#.to_owned(),
        r#"ottla_disk_refuses_copies{directory="/d"} 0"#.to_owned(),
        r#"ottla_disk_free_bytes{directory="/d"} 40"#.to_owned(),
        r#"ottla_disk_total_bytes{directory="/d"} 1000"#.to_owned(),
        r#"ottla_disk_refuse_free_bytes{directory="/d"} 50"#.to_owned(),
        r#"ottla_journal_bypasses_total{directory="/d"} 3"#.to_owned(),
        r#"ottla_disk_set_aside_bytes{directory="/d"} 40"#.to_owned(),
        r#"ottla_disk_logs_bytes{directory="/d"} 900"#.to_owned(),
    ] {
        assert!(text.lines().any(|have| have == line), "{line} is not in\n{text}");
    }
}
