//! Reports what a mirror would copy, and what is in its way.

use crate::Result;
use crate::core::acls::translate;
use crate::core::selection::Selection;
use crate::core::topics::{Local, classify, options};
use crate::source::{Source, Topology, explain};
use ottla_access::{ANONYMOUS, ANYBODY, Operation};
use ottla_kafka::ErrorCode;
use ottla_metadata::controller::DEFAULT_REPLICATION_FACTOR;
use ottla_metadata::image::Image;
use ottla_metadata::records::MirrorOptions;
use ottla_proto::v1;
use std::collections::{BTreeMap, BTreeSet};

/// The topics that are named in a warning about an option.
const EXAMPLES: usize = 3;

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
        self.topics(topology, &selection).await?;
        self.sizes(topology).await;
        self.groups(&selection).await;
        self.access().await;
        Ok(self.report)
    }

    async fn topics(&mut self, topology: &Topology, selection: &Selection) -> Result<()> {
        let selected = topology.topics.keys().filter(|name| selection.has_topic(name));
        let names: Vec<_> = selected.map(String::as_str).collect();
        let mut configs = self.source.configs(&names, true).await?;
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
        if different.contains_key("remote.storage.enable=true") {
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
