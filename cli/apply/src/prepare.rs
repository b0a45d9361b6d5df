//! Makes a plan, and has the cluster validate it.

use crate::core::declarations::Declarations;
use crate::core::documents::{DEV, Documents, Scope};
use crate::core::plan::{Change, Declared, Permission, Plan, Step, collect_errors};
use crate::core::state::State;
use crate::files::read_file;
use crate::measure::{consequence, measure, new_jobs, rehearse};
use crate::read::concurrently;
use anyhow::{Result, ensure};
use ottla_access::{CLUSTER_NAME, MAX_ACLS_AT_ONCE, Operation, Resource, ResourceKind};
use ottla_client::v1::start_moves_request::{Goal, ReplicationFactor};
use ottla_client::{Admin, ClientError, NewTopic, TopicChange, v1};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    Apply,
    /// A missing permission to change something is only a warning.
    DryRun,
    Development {
        nodes: u32,
    },
}

/// The caller's operations on each resource, as bits.
struct Rights(BTreeMap<(ResourceKind, String), u32>);

impl Rights {
    async fn read(
        admin: &Admin,
        resources: impl Iterator<Item = (ResourceKind, &String)>,
    ) -> Result<Self> {
        let resources = BTreeSet::from_iter(
            resources
                .map(|it| (it.0, it.1.clone()))
                .chain([(ResourceKind::Cluster, CLUSTER_NAME.to_owned())]),
        );
        let mut bits = Vec::new();
        for chunk in Vec::from_iter(
            resources
                .iter()
                .map(|it| v1::AclResource { kind: it.0.code().into(), name: it.1.clone() }),
        )
        .chunks(MAX_ACLS_AT_ONCE)
        {
            bits.extend(admin.describe_caller(chunk.to_vec()).await?.rights);
        }
        Ok(Self(resources.into_iter().zip(bits).collect()))
    }

    fn has(&self, operation: Operation, resource: Resource<'_>) -> bool {
        self.0
            .get(&(resource.kind, resource.name.to_owned()))
            .is_some_and(|it| it >> operation.code() & 1 == 1)
    }

    fn check(&self, &(kind, ref name, operation): &Permission) -> Result<()> {
        let resource = Resource { kind, name };
        ensure!(
            self.has(operation, resource)
                || operation == Operation::Create && self.has(operation, Resource::CLUSTER),
            "you lack {operation} on {resource}"
        );
        Ok(())
    }
}

/// Changes nothing. It reads the files that the documents name on the calling thread.
///
/// # Errors
/// A declaration is invalid, the cluster would reject a change, or it is unavailable.
pub async fn prepare(
    admin: &Admin,
    documents: &Documents,
    scope: &Scope,
    mode: Mode,
) -> Result<Plan> {
    let mut state = State::read(admin).await?;
    let part = if let Mode::Development { .. } = mode {
        Some(DEV)
    } else {
        documents.part_of(state.cluster_id())?
    };
    let mut declared = Declarations::parse(documents, part, scope, &read_file)?;
    let skipped = if let Mode::Development { nodes } = mode {
        declared.relax(nodes)
    } else {
        state.restorable_topics =
            admin.list_deleted_topics().await?.into_iter().map(|it| it.name).collect();
        Vec::new()
    };
    Box::pin(read_declared(admin, &mut state, &declared)).await?;
    let mut plan = declared.plan(&state)?;
    if let Some(prefix) = &scope.owned_prefix {
        let queues = admin.list_share_groups().await?;
        declared.report_undeclared(&mut plan, &state, queues.iter().map(|it| &it.group), prefix);
    }
    plan.warnings.extend(skipped);

    let rights = Rights::read(
        admin,
        plan.changes.iter().flat_map(|it| &it.permissions).map(|it| (it.0, &it.1)),
    )
    .await?;
    let checks = plan.changes.iter_mut().map(async |change| {
        let partitions = state.topics.get(&change.name).map_or(0, |it| it.partitions);
        change.impacts.extend(measure(admin, &change.name, partitions, &change.unmeasured).await?);
        for topic in change.new_topics.iter().filter_map(|it| state.topics.get(it)) {
            change.impacts.extend(new_jobs(admin, topic).await?);
        }
        match change
            .permissions
            .iter()
            .try_for_each(|it| rights.check(it))
            .map_err(|it| change.error(it))
        {
            Err(denial) if mode == Mode::DryRun => Ok(Some(denial.to_string())),
            Err(denial) => Err(denial),
            Ok(()) => {
                let validated = validate(admin, change).await;
                let consequences = validated.map_err(|it| locate_rejection(&declared, change, &it));
                change.impacts.extend(consequences?);
                Ok(None)
            }
        }
    });
    collect_errors(
        concurrently(checks)
            .await
            .into_iter()
            .map(|it| it.map(|warning| plan.warnings.extend(warning))),
    )?;
    Ok(plan)
}

fn locate<T>(
    declared: &Declared<T>,
    results: impl IntoIterator<Item = Result<()>>,
) -> impl Iterator<Item = Result<()>> {
    declared.values().zip(results).map(|((at, _), result)| result.map_err(|it| at.error(it)))
}

/// Reads only the declared sections, so that a team needs no rights for the others.
async fn read_declared(admin: &Admin, state: &mut State, declared: &Declarations) -> Result<()> {
    let Declarations { topics, queues, schemas, users, quotas } = declared;
    let rights = Rights::read(
        admin,
        topics
            .keys()
            .map(|it| (ResourceKind::Topic, it))
            .chain(queues.keys().map(|it| (ResourceKind::Group, it))),
    )
    .await?;
    // A hidden topic would look absent.
    let mut results = Vec::from_iter(locate(
        topics,
        topics
            .keys()
            .map(|it| rights.check(&(ResourceKind::Topic, it.clone(), Operation::Describe))),
    ));
    results.extend(locate(queues, state.read_queues(admin, queues.keys()).await));
    let old_names = queues.values().filter_map(|it| it.1.as_ref()?.renamed_from.as_ref());
    results.extend(state.read_queues(admin, old_names).await);
    let pushes = queues.iter().filter_map(|(name, it)| Some((name, it.1.as_ref()?.push.as_ref()?)));
    let pushes = pushes.filter(|(name, _)| {
        [Operation::Alter, Operation::Read]
            .into_iter()
            .all(|it| rights.has(it, Resource::group(name)))
    });
    for (name, push, result) in
        concurrently(pushes.map(async |(name, it)| {
            (name, it, admin.validate_push(name, it.settings.clone()).await)
        }))
        .await
    {
        results.push(
            result
                .map(|it| _ = state.pushes.insert(name.clone(), it))
                .map_err(|it| push.at.error(it)),
        );
    }
    if !schemas.is_empty() {
        state.read_versions(admin).await?;
        results.extend(locate(schemas, state.read_subjects(admin, schemas.keys()).await));
    }
    if !users.is_empty() {
        results.extend(locate(users, [state.read_users(admin).await.map_err(Into::into)]));
    }
    if declared.has_passwords() && rights.has(Operation::Alter, Resource::CLUSTER) {
        state.read_password_hashes(admin).await?;
    }
    if !quotas.is_empty() {
        results.extend(locate(quotas, [state.read_quotas(admin).await.map_err(Into::into)]));
    }
    collect_errors(results)
}

/// Only the cluster can validate changes of topics. Returns the consequences that it describes.
async fn validate(
    admin: &Admin,
    Change { name, steps, .. }: &Change,
) -> Result<BTreeSet<String>, ClientError> {
    let mut consequences = BTreeSet::new();
    for (_, step) in steps {
        let send = async |admin: &Admin| match step.clone() {
            Step::CreateTopic(topic) => {
                admin.create_topic(NewTopic { validate_only: true, ..topic }).await.map(drop)
            }
            Step::AlterTopic(change) => {
                let change = TopicChange { validate_only: true, ..change };
                admin.alter_topic(name, change).await.map(drop)
            }
            Step::AddPartitions(count) => {
                admin.create_partitions(name, count, true).await.map(drop)
            }
            Step::Replicate { factor, .. } => {
                let goal =
                    Goal::ReplicationFactor(ReplicationFactor { topic: name.clone(), factor });
                admin.start_moves(goal, true).await.map(drop)
            }
            _ => Ok(()),
        };
        consequences.extend(match step {
            Step::Replicate { can_validate: false, .. } => {
                send(admin).await.err().as_ref().and_then(consequence)
            }
            _ => rehearse(admin, send).await?.1,
        });
    }
    Ok(consequences)
}

fn locate_rejection(
    declared: &Declarations,
    change: &Change,
    error: &ClientError,
) -> anyhow::Error {
    let key = match error.reason() {
        Some(v1::ErrorReason::InvalidPartitions) => Some("partitions"),
        Some(v1::ErrorReason::InvalidReplicationFactor) => Some("replication_factor"),
        _ => error.api().and_then(|it| it.metadata.get("option")).map(String::as_str),
    };
    let at = declared.topics.get(&change.name).and_then(|it| it.1.as_ref()?.locations.get(key?));
    at.unwrap_or(&change.at).error(format_args!("{}: {error}", change.resource))
}
