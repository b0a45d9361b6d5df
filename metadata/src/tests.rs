//! Tests of the metadata quorum, run in one process over loopback.

mod applied;
mod cluster;
mod damaged_voters;
mod disks;
mod foreign;
mod large_decisions;
mod members;
mod newer_records;
mod proposals;
mod quorum;
mod releases;
mod salvage;
mod storage;
