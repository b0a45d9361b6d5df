//! The SCRAM credential admin APIs (KIP-554).

use super::errors::{code, failed};
use super::{Handler, int32};
use ottla_access::scram::{MAX_ITERATIONS, MIN_ITERATIONS, Mechanism};
use ottla_broker::admin::ListUsers;
use ottla_kafka::ErrorCode;
use ottla_kafka::messages::*;
use ottla_proto::{ApiError, v1};
use std::collections::BTreeMap;

impl Handler {
    pub(super) async fn describe_users(
        &self,
        request: DescribeUserScramCredentialsRequest,
    ) -> DescribeUserScramCredentialsResponse {
        let known = match self.credentials().await {
            Ok(known) => known,
            Err(error) => return failed!(DescribeUserScramCredentialsResponse, error),
        };
        // As in Kafka, an empty list selects all users.
        let mut requested: BTreeMap<String, usize> = BTreeMap::new();
        for UserName { name } in request.users.unwrap_or_default() {
            *requested.entry(name).or_default() += 1;
        }
        if requested.is_empty() {
            requested.extend(known.keys().map(|name| (name.clone(), 1)));
        }
        let describe = |(user, times): (String, usize)| match (known.get(&user), times) {
            (_, 2..) => {
                rejected(user, ErrorCode::DuplicateResource, "duplicate user in the request")
            }
            (None, _) => rejected(user, ErrorCode::ResourceNotFound, "the user has no password"),
            (Some(found), _) => {
                DescribedUser { credential_infos: found.clone(), user, ..Default::default() }
            }
        };
        let results = requested.into_iter().map(describe).collect();
        DescribeUserScramCredentialsResponse { results, ..Default::default() }
    }

    pub(super) async fn alter_users(
        &self,
        request: AlterUserScramCredentialsRequest,
    ) -> AlterUserScramCredentialsResponse {
        let mut users: BTreeMap<String, Change> = BTreeMap::new();
        for ScramCredentialDeletion { name, mechanism } in request.deletions {
            users.entry(name).or_default().forget.push(mechanism);
        }
        for one in request.upsertions {
            users.entry(one.name.clone()).or_default().set.push(one);
        }
        let mut results = Vec::new();
        for (user, change) in users {
            let (error_code, error_message) = match self.alter_user(&user, change).await {
                Ok(()) => (ErrorCode::None, None),
                Err((code, message)) => (code, Some(message)),
            };
            results.push(AlteredUser { user, error_code, error_message });
        }
        AlterUserScramCredentialsResponse { throttle_time_ms: 0, results }
    }

    async fn alter_user(
        &self,
        name: &str,
        Change { set, forget }: Change,
    ) -> Result<(), (ErrorCode, String)> {
        let fail = |code, message: &str| Err((code, message.to_owned()));
        let mut mechanisms: Vec<i8> = set.iter().map(|one| one.mechanism).collect();
        mechanisms.extend(&forget);
        if mechanisms.iter().any(|code| Mechanism::of_code(*code).is_none()) {
            return fail(ErrorCode::UnsupportedSaslMechanism, "unknown SCRAM mechanism");
        }
        mechanisms.sort_unstable();
        if mechanisms.windows(2).any(|two| two[0] == two[1]) {
            return fail(ErrorCode::DuplicateResource, "the request changes a mechanism twice");
        }
        let iterations = MIN_ITERATIONS as i32..=MAX_ITERATIONS as i32;
        if set.iter().any(|one| !iterations.contains(&one.iterations)) {
            let message = format!("expected {MIN_ITERATIONS} to {MAX_ITERATIONS} iterations");
            return Err((ErrorCode::UnacceptableCredential, message));
        }
        let failed = |error: ApiError| (code(&error), error.message);
        if !forget.is_empty() {
            let known = self.credentials().await.map_err(failed)?.remove(name).unwrap_or_default();
            if !forget.iter().all(|mechanism| known.iter().any(|one| one.mechanism == *mechanism)) {
                return fail(ErrorCode::ResourceNotFound, "the password to delete does not exist");
            }
        }
        let password = |one: ScramCredentialUpsertion| v1::ScramPassword {
            mechanism: one.mechanism.into(),
            iterations: one.iterations.unsigned_abs(),
            salt: one.salt,
            salted_password: one.salted_password,
        };
        let alter = v1::AlterUserRequest {
            name: name.to_owned(),
            passwords: set.into_iter().map(password).collect(),
            forget: forget.into_iter().map(Into::into).collect(),
            ..Default::default()
        };
        let done = self.call(alter).await;
        done.map(drop).map_err(failed)
    }

    /// The credentials of each user that has any.
    async fn credentials(&self) -> Result<BTreeMap<String, Vec<CredentialInfo>>, ApiError> {
        let info = |one: &v1::ScramCredential| CredentialInfo {
            mechanism: one.mechanism as i8,
            iterations: int32(one.iterations),
        };
        let users = self
            .call(ListUsers { local: true })
            .await?
            .into_iter()
            .filter(|user| !user.credentials.is_empty());
        Ok(users.map(|user| (user.name, user.credentials.iter().map(info).collect())).collect())
    }
}

/// The requested changes to one user's credentials.
#[derive(Default)]
struct Change {
    set: Vec<ScramCredentialUpsertion>,
    forget: Vec<i8>,
}

fn rejected(user: String, error_code: ErrorCode, message: &str) -> DescribedUser {
    let error_message = Some(message.to_owned());
    DescribedUser { user, error_code, error_message, ..Default::default() }
}
