//! Users, and what they may do.

use crate::ClientError;
use crate::admin::{Admin, missing, request_id};
use crate::channel::Connection;
use crate::client::Asked;
use ottla_access::scram::{DEFAULT_ITERATIONS, Mechanism, SALT_BYTES};
use ottla_proto::v1;

/// A change to a user account.
#[derive(Clone, Default)]
pub struct UserChange {
    /// Whether the user must already exist, or must not exist.
    pub expected: v1::UserExpectation,
    /// A new password. Only salted hashes of it are sent to the cluster.
    pub password: Option<String>,
    /// Whether the user is a superuser, who bypasses ACLs. `None` leaves the setting unchanged.
    pub superuser: Option<bool>,
}

impl std::fmt::Debug for UserChange {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (expected, superuser) = (&self.expected, &self.superuser);
        let mut shown = f.debug_struct("UserChange");
        shown.field("expected", expected).field("superuser", superuser).finish_non_exhaustive()
    }
}

/// What is sent of a password, for each mechanism.
fn salted(password: &str) -> Vec<v1::ScramPassword> {
    let salted = |mechanism: Mechanism| {
        let salt: [u8; SALT_BYTES] = rand::random();
        let salted = mechanism.salted(password.as_bytes(), &salt, DEFAULT_ITERATIONS);
        v1::ScramPassword {
            mechanism: mechanism as i32,
            iterations: DEFAULT_ITERATIONS,
            salt: salt.to_vec().into(),
            salted_password: salted.into(),
        }
    };
    Mechanism::ALL.into_iter().map(salted).collect()
}

impl UserChange {
    /// Builds the request for this change without sending it, for example to create the first user
    /// of a cluster that is not running yet.
    #[must_use]
    pub fn request(&self, name: &str) -> v1::AlterUserRequest {
        v1::AlterUserRequest {
            name: name.to_owned(),
            expected: self.expected.into(),
            passwords: self.password.as_deref().map(salted).unwrap_or_default(),
            superuser: self.superuser,
            request_id: request_id(),
            ..Default::default()
        }
    }
}

impl Admin {
    /// Creates or updates a user, and returns the result.
    ///
    /// # Errors
    ///
    /// Fails with an error such as `USER_ALREADY_EXISTS`, `UNKNOWN_USER` or `ACCESS_DENIED`.
    pub async fn alter_user(
        &self,
        name: &str,
        change: UserChange,
    ) -> Result<v1::User, ClientError> {
        let request = change.request(name);
        let call = async |to: Connection, request| to.access().alter_user(request).await;
        let answer = self.administer("changing the user", Asked::ToChange, request, call).await?;
        answer.user.ok_or_else(|| missing("user"))
    }

    /// Deletes a user, and the ACLs that allow it something.
    ///
    /// # Errors
    ///
    /// Fails with an error such as `UNKNOWN_USER`, or if it is the only superuser.
    pub async fn delete_user(&self, name: &str) -> Result<(), ClientError> {
        self.delete_user_with(name, false).await.map(drop)
    }

    /// Deletes a user, optionally keeping its ACLs. Returns the number of removed ACLs.
    ///
    /// # Errors
    ///
    /// Fails like [`delete_user`](Self::delete_user), or if the controller's release has deleted
    /// the user but cannot remove its ACLs.
    pub async fn delete_user_with(&self, name: &str, keep_acls: bool) -> Result<u32, ClientError> {
        let request =
            v1::DeleteUserRequest { name: name.to_owned(), request_id: request_id(), keep_acls };
        let call = async |to: Connection, request| to.access().delete_user(request).await;
        let response = self.administer("deleting the user", Asked::ToChange, request, call).await?;
        response.removed_acls.or(keep_acls.then_some(0)).ok_or_else(|| {
            let message = format!(
                "user `{name}` is deleted, but a node runs an older release, which keeps ACLs: remove them separately"
            );
            ottla_proto::ApiError::new(v1::ErrorReason::FeatureLevelTooLow, message).into()
        })
    }

    /// Lists all users that have a password or are superusers, sorted by name.
    ///
    /// # Errors
    ///
    /// Fails with an error such as `ACCESS_DENIED`, or if no node responds.
    pub async fn list_users(&self) -> Result<Vec<v1::User>, ClientError> {
        let call = async |to: Connection, request| to.access().list_users(request).await;
        let request = v1::ListUsersRequest {};
        Ok(self.ask("listing users", Asked::ToTell, request, call).await?.users)
    }

    /// Adds and removes ACLs. Returns the number added and the number removed, not counting entries
    /// that were already present or already absent.
    ///
    /// # Errors
    ///
    /// Fails with an error such as `INVALID_REQUEST`. A rejected request changes nothing.
    pub async fn alter_acls(
        &self,
        add: Vec<v1::Acl>,
        remove: Vec<v1::Acl>,
    ) -> Result<(u32, u32), ClientError> {
        let request = v1::AlterAclsRequest { add, remove, request_id: request_id() };
        let call = async |to: Connection, request| to.access().alter_acls(request).await;
        let answer = self.administer("changing ACLs", Asked::ToChange, request, call).await?;
        Ok((answer.added, answer.removed))
    }

    /// Lists all ACLs, sorted by resource.
    ///
    /// # Errors
    ///
    /// Fails with an error such as `ACCESS_DENIED`, or if no node responds.
    pub async fn list_acls(&self) -> Result<Vec<v1::Acl>, ClientError> {
        let call = async |to: Connection, request| to.access().list_acls(request).await;
        Ok(self.ask("listing ACLs", Asked::ToTell, v1::ListAclsRequest {}, call).await?.acls)
    }

    /// Returns this client's identity, and its rights on at most 1,000 resources.
    ///
    /// # Errors
    ///
    /// Fails if no node responds.
    pub async fn describe_caller(
        &self,
        resources: Vec<v1::AclResource>,
    ) -> Result<v1::DescribeCallerResponse, ClientError> {
        let call = async |to: Connection, request| to.access().describe_caller(request).await;
        self.ask(
            "reading the caller's rights",
            Asked::ToTell,
            v1::DescribeCallerRequest { resources },
            call,
        )
        .await
    }

    /// Checks whether a user is authorized for an operation, and returns the reason for the
    /// decision.
    ///
    /// # Errors
    ///
    /// Fails with an error such as `ACCESS_DENIED`, or if no node responds.
    pub async fn check_access(
        &self,
        request: v1::CheckAccessRequest,
    ) -> Result<v1::CheckAccessResponse, ClientError> {
        let call = async |to: Connection, request| to.access().check_access(request).await;
        self.ask("checking a right", Asked::ToTell, request, call).await
    }
}
