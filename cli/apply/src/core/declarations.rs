//! Parses, plans and exports all sections.

use super::documents::{Documents, Layer, Scope};
use super::node::{Node, Reader};
use super::plan::{Declared, Plan, collect_errors};
use super::state::State;
use super::writer::Writer;
use super::{queues, quotas, schemas, topics, users};
use anyhow::Result;

#[derive(Default)]
pub(crate) struct Declarations {
    pub(crate) topics: Declared<topics::Topic>,
    pub(crate) queues: Declared<queues::Queue>,
    pub(crate) schemas: Declared<schemas::Subject>,
    pub(crate) users: Declared<users::User>,
    pub(crate) quotas: Declared<quotas::Rates>,
}

fn insert<T>(all: &mut Declared<T>, node: &Node, parsed: Result<T>) -> Result<()> {
    let is_absent = node.optional("absent", Node::flag)?.unwrap_or_default();
    all.insert(node.key.clone(), (node.at.clone(), Some(parsed?).filter(|_| !is_absent)));
    Ok(())
}

impl Declarations {
    /// Also checks the parts of other clusters, without their secrets, so that staging finds a typo.
    pub(crate) fn parse(
        documents: &Documents,
        part: Option<&str>,
        scope: &Scope,
        read: Reader<'_>,
    ) -> Result<Self> {
        let mut all = Self::default();
        let own = all.add(&documents.layer(part), scope, read, read);
        let others = documents
            .other_layers(part)
            .flat_map(|it| Self::default().add(&it, scope, read, &|_| Ok(None)));
        collect_errors(own.into_iter().chain(others)).map(|()| all)
    }

    fn add(
        &mut self,
        layer: &Layer,
        scope: &Scope,
        read: Reader<'_>,
        read_secret: Reader<'_>,
    ) -> Vec<Result<()>> {
        let selected = layer.iter().filter(|((section, name), _)| scope.has(section, name));
        Vec::from_iter(selected.map(|((section, _), node)| match *section {
            "topics" => insert(&mut self.topics, node, topics::parse(node)),
            "queues" => insert(&mut self.queues, node, queues::parse(node, read_secret)),
            "schemas" => insert(&mut self.schemas, node, schemas::parse(node, read)),
            "users" => insert(&mut self.users, node, users::parse(node, read_secret)),
            _ => insert(&mut self.quotas, node, quotas::parse(node)),
        }))
    }

    /// Adapts the declarations to a development cluster. Returns warnings.
    pub(crate) fn relax(&mut self, nodes: u32) -> Vec<String> {
        self.topics.values_mut().flat_map(|it| &mut it.1).for_each(|it| it.limit_replicas(nodes));
        let pushes = self
            .queues
            .values_mut()
            .filter_map(|it| Some(it.1.as_mut()?.push.take_if(|it| !it.is_complete())?.at));
        let passwords = self
            .users
            .values_mut()
            .filter_map(|it| Some(it.1.as_mut()?.password.take_if(|it| it.text.is_none())?.at));
        pushes
            .chain(passwords)
            .map(|at| {
                format!("{at}: this password or push is skipped, because its file does not exist")
            })
            .collect()
    }

    pub(crate) fn has_passwords(&self) -> bool {
        self.users
            .values()
            .flat_map(|it| &it.1)
            .flat_map(|it| &it.password)
            .any(|it| it.text.is_some())
    }

    /// Reports the topics and queues with a prefix that the files do not name.
    pub(crate) fn report_undeclared<'a>(
        &self,
        plan: &mut Plan,
        state: &'a State,
        queues: impl Iterator<Item = &'a String>,
        prefix: &str,
    ) {
        let old_names = self.queues.values().filter_map(|it| it.1.as_ref()?.renamed_from.as_ref());
        let old_names = Vec::from_iter(old_names);
        // Nodes create these.
        let is_automatic = |name: &str| {
            ottla_proto::is_internal_topic(name)
                || name == ottla_proto::SCHEMAS_TOPIC
                || name.strip_suffix("-dead").is_some_and(|it| state.topics.contains_key(it))
        };
        let topics = state.topics.keys();
        let topics = topics.filter(|it| !self.topics.contains_key(*it) && !is_automatic(it));
        let queues = queues.filter(|it| !self.queues.contains_key(*it) && !old_names.contains(it));
        let all = topics.map(|it| ("topic", it)).chain(queues.map(|it| ("queue", it)));
        for (kind, name) in all.filter(|it| it.1.starts_with(prefix)) {
            plan.warn_of_drift(&anyhow::anyhow!("{kind} {name} exists, but is not declared"));
        }
    }

    pub(crate) fn plan(&self, state: &State) -> Result<Plan> {
        let mut plan = Plan { cluster_id: state.cluster_id().to_owned(), ..Plan::default() };
        let kept = state
            .topics
            .keys()
            .chain(self.topics.keys())
            .filter(|it| self.topics.get(*it).is_none_or(|it| it.1.is_some()));
        let names = kept.map(String::as_str).collect();
        let mut results = Vec::from_iter(
            self.topics
                .iter()
                .map(|(name, (at, it))| topics::plan(&mut plan, state, name, at, it.as_ref())),
        );
        results.extend(
            self.queues.iter().map(|(name, (at, it))| {
                queues::plan(&mut plan, state, &names, name, at, it.as_ref())
            }),
        );
        results.extend(self.queues.values().map(|(at, queue)| {
            let old = queue.as_ref().and_then(|it| it.renamed_from.as_ref());
            let uses = self
                .queues
                .values()
                .filter(|it| it.1.as_ref().is_some_and(|it| it.renamed_from.as_ref() == old));
            match old.filter(|old| self.queues.contains_key(*old) || uses.count() > 1) {
                Some(old) => Err(at.error(format_args!(
                    "queue {old} is renamed here, so no other declaration may name it"
                ))),
                None => Ok(()),
            }
        }));
        results.extend(schemas::plan(&mut plan, state, &self.schemas)?);
        results.extend(
            self.users
                .iter()
                .map(|(name, (at, it))| users::plan(&mut plan, state, name, at, it.as_ref())),
        );
        results.extend([
            users::check_limits(&plan, state),
            users::check_lockout(state, &self.users),
            quotas::plan(&mut plan, state, &self.quotas),
        ]);
        collect_errors(results).map(|()| plan)
    }
}

/// Returns the file, and warnings about what it lacks.
pub(crate) fn export(state: &State, scope: &Scope) -> Result<(String, Vec<String>)> {
    let mut writer = Writer { scope, document: Default::default(), warnings: Vec::new() };
    topics::export(&mut writer, state);
    queues::export(&mut writer, state);
    schemas::export(&mut writer, state)?;
    users::export(&mut writer, state);
    quotas::export(&mut writer, state);
    Ok((writer.document.to_string(), writer.warnings))
}
