//! The changes that make a cluster match the files.

use super::node::{Location, Secret};
use super::state::Options;
use anyhow::{Result, bail};
use ottla_access::{CLUSTER_NAME, Operation, ResourceKind};
use ottla_client::{NewTopic, TopicChange, UserChange};
use ottla_proto::v1;
use serde::Serialize;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

const MAX_REPORTED_ERRORS: usize = 20;

/// By name. `None` means `absent = true`.
pub(crate) type Declared<T> = BTreeMap<String, (Location, Option<T>)>;

#[derive(Default)]
pub struct Plan {
    pub cluster_id: String,
    pub changes: Vec<Change>,
    pub warnings: Vec<String>,
    /// A warning names a difference that only a person can resolve.
    pub has_unresolved_drift: bool,
}

#[derive(Serialize)]
pub struct Change {
    /// The kind and the name.
    pub resource: String,
    pub name: String,
    /// `create`, `update` or `delete`.
    pub action: &'static str,
    pub fields: Vec<Field>,
    /// What it destroys or moves. Any entry requires consent.
    pub impacts: Vec<String>,
    /// Those whose extent only the partitions' leaders know.
    #[serde(skip)]
    pub(crate) unmeasured: Vec<Impact>,
    /// The topics whose existing records become jobs of this queue.
    #[serde(skip)]
    pub(crate) new_topics: Vec<String>,
    #[serde(skip)]
    pub(crate) at: Location,
    #[serde(skip)]
    pub(crate) permissions: BTreeSet<Permission>,
    #[serde(skip)]
    pub(crate) steps: Vec<(Phase, Step)>,
}

#[derive(Serialize)]
pub struct Field {
    pub name: String,
    pub old: Option<String>,
    pub new: Option<String>,
}

pub(crate) type Permission = (ResourceKind, String, Operation);

/// A sentence that ends with an amount of records.
pub(crate) type Impact = (&'static str, Extent);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Extent {
    All,
    OlderThanMs(u64),
    /// In each partition.
    BeyondBytes(u64),
    OnlyInBucket,
}

/// In this order, nobody has a right that neither the old nor the new ACLs give, or lacks one that both
/// give. Clients get rights only once their resources exist, and the caller loses its own last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    Deny,
    Schemas,
    Topics,
    Queues,
    Quotas,
    DeleteTopics,
    DenyCaller,
    Grant,
    Revoke,
    RemoveDenials,
    Users,
    /// After their successors exist, because the last superuser cannot be removed.
    Superusers,
    Caller,
}

/// One request about the resource of a change.
#[derive(Clone)]
pub(crate) enum Step {
    CreateTopic(NewTopic),
    AlterTopic(TopicChange),
    AddPartitions(u32),
    /// A node cannot validate it while `min.insync.replicas` is still higher.
    Replicate {
        factor: u32,
        can_validate: bool,
    },
    /// Waits for that many replicas first.
    RaiseMinIsr(u32),
    DeleteTopic,
    /// Moves the progress, options and bindings of the queue with this name.
    RenameQueue(String),
    SetQueue(v1::ShareGroupOptions),
    Subscribe(String),
    Bind(String, Vec<v1::RecordFilter>),
    Unsubscribe(String),
    SetPush(Option<v1::Push>),
    DeleteQueue,
    CallRegistry(&'static str, String, Value),
    AlterAcls {
        add: Vec<v1::Acl>,
        remove: Vec<v1::Acl>,
    },
    AlterUser(UserChange),
    DeleteUser,
    SetQuota(BTreeMap<String, u64>),
}

pub(crate) fn differences<'a>(old: &'a Options, new: &'a Options) -> impl Iterator<Item = Field> {
    let names = BTreeSet::from_iter(old.keys().chain(new.keys()))
        .into_iter()
        .filter(|it| old.get(*it) != new.get(*it));
    names.map(|name| Field {
        name: name.clone(),
        old: old.get(name).cloned(),
        new: new.get(name).cloned(),
    })
}

impl Change {
    pub(super) fn new(kind: &str, name: &str, at: &Location, exists: bool, remains: bool) -> Self {
        let action = if !remains {
            "delete"
        } else if exists {
            "update"
        } else {
            "create"
        };
        let (fields, impacts, unmeasured, permissions, steps) = Default::default();
        Self {
            resource: format!("{kind} {name}"),
            name: name.to_owned(),
            action,
            at: at.clone(),
            fields,
            impacts,
            unmeasured,
            new_topics: Vec::new(),
            permissions,
            steps,
        }
    }

    pub(super) fn field(&mut self, name: &str, old: Option<String>, new: Option<String>) {
        self.fields.extend((old != new).then(|| Field { name: name.to_owned(), old, new }));
    }

    pub(super) fn secret(&mut self, name: &str, existed: bool, remains: bool) {
        self.field(
            name,
            existed.then(|| "(secret)".into()),
            remains.then(|| "(new secret)".into()),
        );
    }

    pub(super) fn require(&mut self, operation: Operation, kind: ResourceKind, name: &str) {
        self.permissions.insert((kind, name.to_owned(), operation));
    }

    pub(super) fn require_on_cluster(&mut self, operation: Operation) {
        self.require(operation, ResourceKind::Cluster, CLUSTER_NAME);
    }

    pub(crate) fn error(&self, message: impl std::fmt::Display) -> anyhow::Error {
        self.at.error(format_args!("{}: {message:#}", self.resource))
    }
}

impl Plan {
    pub(super) fn add(&mut self, change: Change) {
        self.changes.extend((!change.steps.is_empty()).then_some(change));
    }

    pub(super) fn warn(&mut self, warning: &anyhow::Error) {
        self.warnings.push(warning.to_string());
    }

    pub(super) fn warn_of_drift(&mut self, warning: &anyhow::Error) {
        self.has_unresolved_drift = true;
        self.warn(warning);
    }

    /// A missing file leaves the cluster's value as it is.
    pub(super) fn check_secret(
        &mut self,
        Secret { at, path, text }: &Secret,
        is_stored: bool,
    ) -> Result<()> {
        match (text, is_stored) {
            (None, false) => {
                return Err(at.error(format_args!(
                    "{} does not exist, and the cluster does not have this secret yet",
                    path.display()
                )));
            }
            (None, true) => self.warn(&at.error(format_args!(
                "{} does not exist, so this secret is not compared",
                path.display()
            ))),
            _ => {}
        }
        Ok(())
    }

    /// # Errors
    /// A change destroys or moves records, and `allowed` has neither its name nor `*`.
    pub fn check_consent(&self, allowed: &[String]) -> Result<()> {
        let denied = self.changes.iter().filter(|it| {
            !it.impacts.is_empty() && !allowed.iter().any(|name| name == "*" || *name == it.name)
        });
        let names = Vec::from_iter(BTreeSet::from_iter(
            denied.map(|it| it.name.escape_debug().to_string()),
        ));
        anyhow::ensure!(
            names.is_empty(),
            "the changes marked with ! need consent: --allow {}",
            names.join(",")
        );
        Ok(())
    }
}

/// Reports all errors together, one per line.
pub(crate) fn collect_errors(results: impl IntoIterator<Item = Result<()>>) -> Result<()> {
    let mut seen = BTreeSet::new();
    let escape = |text: String| text.replace(char::is_control, " ");
    let mut lines = Vec::from_iter(
        results
            .into_iter()
            .filter_map(Result::err)
            .map(|it| escape(format!("{it:#}")))
            .filter(|it| seen.insert(it.clone())),
    );
    lines.truncate(MAX_REPORTED_ERRORS);
    match &lines[..] {
        [] => Ok(()),
        [line] => bail!("{line}"),
        _ => bail!("{} errors:\n{}", seen.len(), lines.join("\n")),
    }
}
