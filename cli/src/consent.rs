//! The flag with which a user accepts the consequence of a change.

use ottla_client::{Admin, ClientError};

#[derive(clap::Args)]
pub(crate) struct Consent {
    /// Make the change even if it deletes copies of records, or moves the keys of a compacted topic
    /// or an ordered queue. Without this flag, the error describes the consequence.
    #[arg(long)]
    consent: bool,
}

impl Consent {
    /// Runs a change. A dry run needs no consent, and also returns the consequence.
    pub(crate) async fn run<T>(
        &self,
        admin: &Admin,
        is_dry_run: bool,
        change: impl AsyncFn(&Admin) -> Result<T, ClientError>,
    ) -> Result<(T, Option<String>), ClientError> {
        match (is_dry_run, self.consent) {
            (true, _) => ottla_apply::rehearse(admin, change).await,
            (false, true) => Ok((change(&admin.with_consent()).await?, None)),
            (false, false) => Ok((change(admin).await?, None)),
        }
    }
}
