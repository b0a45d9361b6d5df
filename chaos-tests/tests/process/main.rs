//! Clusters of real processes, used and hurt as in production. One binary, so that it links
//! once.

// Prints what a run did.
#![allow(clippy::print_stdout)]

mod access;
mod alarms;
mod backup;
mod bad_input;
mod bench;
mod bundle;
mod codecs;
mod command_line;
mod compaction;
mod consumers;
mod coordinators;
mod disks;
mod drain;
mod elections;
mod examples;

mod figures;
mod frozen;
mod group_edges;
mod groups;
mod growth;
mod kafka_admin;
mod kafka_calls;
mod kafka_fetch_sessions;
mod kafka_followers;
mod kafka_groups;
mod kafka_pipelining;
mod kafka_port;
mod kafka_tools;
mod kafka_transactions;
mod large_records;
mod late_requests;
mod leader_kills;
mod limits;
mod log_files;
mod many_members;
mod members;
mod min_isr;
mod nearby;
mod network;
mod old_records;
mod one_node;
mod operators;
mod overload;
mod plain;
mod queue_edges;
mod queues;
mod quorum;
mod raw;
mod readers;
mod reassignment;
mod restarts;
mod rights;
mod scenarios;
mod settings;
mod shares;
mod startup;
mod surroundings;
mod tls;
mod traces;
mod transactions;
mod workload;
