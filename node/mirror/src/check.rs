//! Reports what a mirror would copy, and what is in its way.

use crate::Result;
use crate::core::acls::translate;
use crate::core::selection::Selection;
use crate::core::topics::{Local, classify, options};
use crate::source::{EARLIEST, Source, Topology, explain, list_offsets, sample};
use ottla_access::{ANONYMOUS, ANYBODY, Operation};
use ottla_kafka::{ErrorCode, Request as _, messages};
use ottla_metadata::controller::DEFAULT_REPLICATION_FACTOR;
use ottla_metadata::image::Image;
use ottla_metadata::records::MirrorOptions;
use ottla_proto::v1;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// The topics that are named in a warning about an option.
const EXAMPLES: usize = 3;

/// For reading the first batch of every partition, which a quota or a bucket can make slow.
const SAMPLE_TIMEOUT: Duration = Duration::from_secs(8);
const SAMPLE_BYTES: usize = 16 * 1024;

pub(crate) struct Check<'a> {
    pub(crate) source: Source,
    pub(crate) image: &'a Image,
    pub(crate) name: &'a str,
    pub(crate) options: &'a MirrorOptions,
    pub(crate) report: v1::MirrorCheck,
}

impl Check<'_> {
    /// Fails only if the source cannot be used at all.
    pub(crate) async fn run(mut self, topology: &Topology) -> Result<v1::MirrorCheck> {
        let selection = Selection::new(self.options)?;
        self.report.source_cluster_id.clone_from(&topology.cluster_id);
        let local = self.image.topic_ids.iter().filter(|(name, id)| {
            selection.has_topic(name) && self.image.mirrors.following(**id).is_none()
        });
        self.report.local_topics = local.map(|(name, _)| name.to_string()).collect();
        self.topics(topology, &selection).await?;
        self.brokers(topology).await;
        self.sizes(topology).await;
        self.groups(&selection).await;
        self.access().await;
        Ok(self.report)
    }

    async fn topics(&mut self, topology: &Topology, selection: &Selection) -> Result<()> {
        let selected = topology.topics.keys().filter(|name| selection.has_topic(name));
        let names: Vec<_> = selected.map(String::as_str).collect();
        let mut configs = self.source.configs(&names, true).await?;
        let mut has_tiered = false;
        let mut different: BTreeMap<String, Vec<&str>> = BTreeMap::new();
        for name in names {
            let topic = &topology.topics[name];
            let may_read =
                topic.operations < 0 || topic.operations & 1 << Operation::Read.code() != 0;
            let checked =
                classify(self.image, self.name, name, topic.partitions()).and_then(|local| {
                    match local {
                        Local::Promoted => return Err("it was promoted here".to_owned()),
                        _ if !may_read => return Err(explain(ErrorCode::TopicAuthorizationFailed)),
                        Local::Missing | Local::Following => {}
                    }
                    options(&configs.remove(name).unwrap_or_else(|| Ok(Vec::new()))?)
                });
            match checked {
                Ok(options) => {
                    let is_tiered =
                        options.own.get("remote.storage.enable").is_some_and(|it| it == "true");
                    has_tiered |= is_tiered;
                    if is_tiered && self.image.remote.claim.is_none() {
                        different
                            .entry("remote.storage.enable=true".to_owned())
                            .or_default()
                            .push(name);
                    }
                    options
                        .different
                        .into_iter()
                        .for_each(|it| different.entry(it).or_default().push(name));
                    let (name, partitions) = (name.to_owned(), topic.partitions());
                    self.report.topics.push(v1::CheckedTopic { name, partitions, bytes: None });
                }
                Err(cause) => self.report.problems.push(format!("topic `{name}`: {cause}")),
            }
        }
        if has_tiered || different.contains_key("remote.storage.enable=true") {
            let warning =
                "the sizes omit the source's tiered storage, whose records are copied too";
            self.report.warnings.push(warning.to_owned());
        }
        for (option, topics) in different {
            let more = if topics.len() > EXAMPLES { ", ..." } else { "" };
            let examples = topics[..topics.len().min(EXAMPLES)].join(", ");
            self.report.warnings.push(format!("{option} is not copied ({examples}{more})"));
        }
        if self.report.topics.is_empty() && self.report.problems.is_empty() {
            let warning =
                "no visible topic at the source matches; patterns are regular expressions";
            self.report.warnings.push(warning.to_owned());
        }
        Ok(())
    }

    /// Checks that every broker is reachable, has the APIs, and returns records that can be copied.
    async fn brokers(&mut self, topology: &Topology) {
        let names = BTreeSet::from_iter(self.report.topics.iter().map(|it| it.name.clone()));
        if names.iter().any(|name| topology.topics[name].id == [0; 16]) {
            let warning = "the source has no topic ids, so only its records show whether a topic was \
                       re-created: run `ottla mirror verify` before the promotion";
            self.report.warnings.push(warning.to_owned());
        }
        let (mut led, deadline) = (topology.by_leader(), Instant::now() + SAMPLE_TIMEOUT);
        led.values_mut().for_each(|all| all.retain(|(topic, ..)| names.contains(*topic)));
        let mut unchecked: usize = led.values().map(Vec::len).sum();
        for (broker, address) in &topology.brokers {
            let partitions = led.remove(&Some(*broker)).unwrap_or_default();
            match timeout_at(deadline, self.broker(address, &partitions)).await {
                Ok(Ok(checked)) => unchecked -= checked,
                Ok(Err(error)) => self.report.problems.push(error.message),
                Err(_) => break,
            }
        }
        if unchecked > 0 {
            self.report
                .warnings
                .push(format!("the records of {unchecked} partitions could not be sampled"));
        }
    }

    /// Returns the number of partitions whose first batch was checked.
    async fn broker(
        &mut self,
        address: &crate::source::Address,
        partitions: &[(&str, u32, i32)],
    ) -> Result<usize> {
        let mut connection = self.source.checkout(address).await?;
        macro_rules! versions {
        ($($request:ident),*) => {
            [$((messages::$request::API.name, connection.version::<messages::$request>())),*]
        };
    }
        let apis = versions!(
            FetchRequest,
            ListOffsetsRequest,
            DescribeConfigsRequest,
            ListGroupsRequest,
            FindCoordinatorRequest,
            OffsetFetchRequest
        );
        for (api, _) in apis.into_iter().filter(|(_, version)| version.is_none()) {
            self.report.problems.push(format!(
                "{address} has no usable version of {api}: Kafka 2.0 or later is required"
            ));
        }
        let starts = list_offsets(&mut connection, partitions, EARLIEST, false).await?;
        let wanted = partitions.iter().zip(starts).filter_map(|(&(topic, index, _), start)| {
            Some(((topic.to_owned(), index), (start.ok()?, SAMPLE_BYTES)))
        });
        let mut checked = 0;
        for ((topic, index), result) in
            sample(&mut connection, wanted.collect(), |it| it.err()).await?
        {
            let problem = match result {
                Ok(problem) => problem,
                Err(ErrorCode::OffsetOutOfRange) => None,
                Err(ErrorCode::NotLeaderOrFollower | ErrorCode::LeaderNotAvailable) => continue,
                Err(code) => Some(explain(code)),
            };
            self.report.problems.extend(problem.map(|it| format!("{topic}-{index}: {it}")));
            checked += 1;
        }
        Ok(checked)
    }

    async fn sizes(&mut self, topology: &Topology) {
        let report = &mut self.report;
        match self.source.sizes(topology).await {
            Ok(sizes) => {
                report.topics.iter_mut().for_each(|it| it.bytes = sizes.get(&it.name).copied())
            }
            Err(error) => report.warnings.push(format!("sizes are unknown: {}", error.message)),
        }
        let replicas = self.image.brokers.len().min(DEFAULT_REPLICATION_FACTOR as usize) as u64;
        let new =
            report.topics.iter().filter(|topic| !self.image.topic_ids.contains_key(&topic.name));
        let bytes =
            new.map(|topic| topic.bytes).try_fold(0, |sum: u64, it| Some(sum.saturating_add(it?)));
        report.required_bytes = bytes.map(|bytes| bytes.saturating_mul(replicas));
        if let Some((required, free)) = report.required_bytes.zip(report.free_bytes)
            && required > free
        {
            report
                .problems
                .push(format!("the replicas need {required} bytes, and {free} are free"));
        }
    }

    async fn groups(&mut self, selection: &Selection) {
        let report = &mut self.report;
        let groups = self.source.groups(|name| selection.has_group(name), false).await;
        let groups = groups.unwrap_or_else(|error| {
            report.problems.push(error.message);
            BTreeMap::new()
        });
        let topics: BTreeSet<_> = report.topics.iter().map(|topic| &topic.name).collect();
        for (key, group) in groups {
            report.warnings.extend(group.not_copied(&key));
            match group.error {
                Some(code) => {
                    report.problems.push(format!("group {:?}: {}", key.name, explain(code)))
                }
                None => {
                    report.groups +=
                        u32::from(group.offsets.keys().any(|(it, _)| topics.contains(it)))
                }
            }
        }
    }

    async fn access(&mut self) {
        let report = &mut self.report;
        let mut users = self.source.users().await.unwrap_or_else(|error| {
            let cause = error.message;
            report.warnings.push(format!("users are unknown, and groups may be hidden: {cause}"));
            Vec::new()
        });
        let acls = self.source.acls().await.map_err(|error| error.message);
        match (acls.and_then(|acls| translate(&acls)), self.options.acls) {
            (Ok(translated), true) => {
                report.warnings.extend(translated.skipped);
                users.extend(translated.acls.into_iter().map(|acl| acl.user));
            }
            (Ok(translated), false) if !translated.acls.is_empty() => {
                let count = translated.acls.len();
                report.warnings.push(format!("the source has {count} ACLs, which are not copied"));
            }
            (Err(problem), true) => report.problems.push(problem),
            (_, false) => {}
        }
        let is_missing = |user: &String| {
            ![ANYBODY, ANONYMOUS].contains(&user.as_str()) && self.image.access.user(user).is_none()
        };
        report.missing_users.extend(users.into_iter().filter(is_missing).collect::<BTreeSet<_>>());
    }
}
