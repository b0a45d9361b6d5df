//! Reads a cluster's state.

use crate::core::declarations;
use crate::core::documents::Scope;
use crate::core::state::{State, SubjectSettings};
use anyhow::{Context as _, Result, ensure};
use futures::{StreamExt as _, stream};
use ottla_client::v1::ErrorReason as R;
use ottla_client::{Admin, ClientError};
use ottla_metadata::access_wire;
use ottla_metadata::records::{FeatureLevel, MetadataRecord};
use ottla_schemas::subject_path;
use serde_json::Value;
use std::collections::BTreeSet;

pub(crate) const REQUESTS_IN_FLIGHT: usize = 16;

/// Versions per request. It is halved while a response would be too large.
const PAGE: usize = 512;

pub(crate) async fn concurrently<F: Future>(requests: impl Iterator<Item = F>) -> Vec<F::Output> {
    stream::iter(requests).buffered(REQUESTS_IN_FLIGHT).collect().await
}

/// Returns the file, and warnings about what it lacks.
///
/// # Errors
/// The cluster is unavailable, or the caller may not read a section that `scope` names.
pub async fn export(admin: &Admin, scope: &Scope) -> Result<(String, Vec<String>)> {
    let (mut state, mut warnings) = (State::read(admin).await?, Vec::new());
    if scope.has_section("queues") {
        let names = admin.list_share_groups().await?;
        state
            .read_queues(
                admin,
                names.iter().map(|it| &it.group).filter(|it| scope.has("queues", it)),
            )
            .await
            .into_iter()
            .collect::<Result<()>>()?;
    }
    if scope.has_section("schemas") {
        let mut names: BTreeSet<String> = serde_json::from_value(
            call_registry(admin, "GET", "/subjects?configured=true", &Value::Null).await?,
        )?;
        names.extend(state.read_versions(admin).await?);
        state
            .read_subjects(admin, names.iter().filter(|it| scope.has("schemas", it)))
            .await
            .into_iter()
            .collect::<Result<()>>()?;
    }
    for section in ["users", "quotas"].into_iter().filter(|it| scope.has_section(it)) {
        match if section == "users" {
            state.read_users(admin).await
        } else {
            state.read_quotas(admin).await
        } {
            Err(error) if error.is(R::AccessDenied) && scope.sections.is_empty() => {
                warnings.push(format!("{section} are not exported: {error}"))
            }
            result => result?,
        }
    }
    declarations::export(&state, scope).map(|(text, more)| (text, [warnings, more].concat()))
}

pub(crate) async fn call_registry(
    admin: &Admin,
    method: &str,
    path: &str,
    body: &Value,
) -> Result<Value> {
    let response = admin.call_registry(method, path, &body.to_string()).await?;
    let body: Value = response.body.parse()?;
    // A subject without settings of its own, or the retry of a deletion.
    if body["error_code"] == 40408 || body["error_code"] == 40404 {
        return Ok(Value::Object(Default::default()));
    }
    ensure!(response.status == 200, "{}", body["message"].as_str().unwrap_or_default());
    Ok(body)
}

fn version_key(version: &Value) -> Result<(String, i64)> {
    version["subject"]
        .as_str()
        .map(str::to_owned)
        .zip(version["version"].as_i64())
        .context("the registry returned a malformed version")
}

async fn settings(admin: &Admin, subject: &str) -> Result<SubjectSettings> {
    let get = async |route, query| {
        call_registry(
            admin,
            "GET",
            &format!("{}?{query}=true", subject_path(route, subject)),
            &Value::Null,
        )
        .await
    };
    Ok(SubjectSettings {
        config: get("config", "own").await?,
        mode: get("mode", "defaultToGlobal").await?,
    })
}

impl State {
    /// Reads the caller and the topics.
    pub(crate) async fn read(admin: &Admin) -> Result<Self> {
        let caller = match admin.describe_caller(Vec::new()).await {
            Err(error) if error.is(R::FeatureLevelTooLow) => Default::default(),
            caller => caller?,
        };
        // A node of an earlier release would list topics without their options.
        ensure!(
            caller.feature_level >= FeatureLevel::SCHEMAS.0.into(),
            "declaration files need feature level 7: upgrade all nodes, and run `ottla cluster features --upgrade`"
        );
        let listed = admin.list_topic_configs().await?;
        let topics = listed.topics.into_iter().map(|it| (it.name.clone(), it)).collect();
        Ok(Self {
            caller,
            topics,
            topic_defaults: listed.default_configs.into_iter().collect(),
            ..Self::default()
        })
    }

    /// Returns the result for each name.
    pub(crate) async fn read_queues(
        &mut self,
        admin: &Admin,
        names: impl Iterator<Item = &String>,
    ) -> Vec<Result<()>> {
        let found =
            concurrently(names.map(async |name| (name, admin.describe_share_group(name).await)))
                .await;
        Vec::from_iter(found.into_iter().map(|(name, queue)| match queue {
            Err(error) if error.is(R::UnknownGroup) => Ok(()),
            queue => Ok(_ = self.queues.insert(name.clone(), queue?)),
        }))
    }

    /// Returns the subjects that the caller may read.
    pub(crate) async fn read_versions(&mut self, admin: &Admin) -> Result<BTreeSet<String>> {
        let (mut all, mut limit) = (Vec::<Value>::new(), PAGE);
        loop {
            let response = admin
                .call_registry(
                    "GET",
                    &format!("/schemas?deleted=true&offset={}&limit={limit}", all.len()),
                    "",
                )
                .await?;
            match response.status {
                413 if limit > 1 => limit /= 2,
                200 if response.body == "[]" => break,
                200 => all.extend(serde_json::from_str::<Vec<_>>(&response.body)?),
                _ => anyhow::bail!("listing schemas: {}", response.body),
            }
        }
        let mut keys = all.iter().map(version_key).collect::<Result<BTreeSet<_>>>()?;
        let subjects = keys.iter().map(|it| it.0.clone()).collect();
        // A reference is readable even if its subject is not.
        while let Some(version) = all.pop() {
            for key in version["references"].as_array().into_iter().flatten().map(version_key) {
                let (subject, number) = key?;
                let path = format!(
                    "{}/versions/{number}?deleted=true",
                    subject_path("subjects", &subject)
                );
                if keys.insert((subject, number)) {
                    all.push(call_registry(admin, "GET", &path, &Value::Null).await?);
                }
            }
            self.versions.insert(version_key(&version)?, version);
        }
        self.subjects.insert(String::new(), settings(admin, "").await?);
        Ok(subjects)
    }

    /// Returns the result for each name.
    pub(crate) async fn read_subjects(
        &mut self,
        admin: &Admin,
        names: impl Iterator<Item = &String>,
    ) -> Vec<Result<()>> {
        let found = concurrently(names.map(async |name| (name, settings(admin, name).await))).await;
        Vec::from_iter(
            found
                .into_iter()
                .map(|(name, it)| it.map(|it| _ = self.subjects.insert(name.clone(), it))),
        )
    }

    pub(crate) async fn read_users(&mut self, admin: &Admin) -> Result<(), ClientError> {
        self.users =
            admin.list_users().await?.into_iter().map(|it| (it.name.clone(), it)).collect();
        for acl in admin.list_acls().await? {
            // The Kafka port accepts ACLs that never match. A file cannot declare them.
            if let Some(acl) = Some(access_wire::acl(acl)?).filter(|it| it.validate().is_ok()) {
                self.acls.entry(acl.user.clone()).or_default().insert(acl);
            }
        }
        Ok(())
    }

    pub(crate) async fn read_password_hashes(&mut self, admin: &Admin) -> Result<()> {
        for entry in admin.export_access().await? {
            if let MetadataRecord::UserChanged(it) = MetadataRecord::decode(&entry)? {
                self.password_hashes.insert(it.name, it.user);
            }
        }
        Ok(())
    }

    pub(crate) async fn read_quotas(&mut self, admin: &Admin) -> Result<(), ClientError> {
        self.quotas = admin
            .list_quotas()
            .await?
            .into_iter()
            .map(|it| (it.id, it.rates.into_iter().collect()))
            .collect();
        Ok(())
    }
}
