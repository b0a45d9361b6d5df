//! Exports users and ACLs for a backup, and imports them. Entries are metadata records.

use crate::operation::{Call, Operation};
use ottla_access::Permission;
use ottla_metadata::controller::RemoteCommand;
use ottla_metadata::image::Image;
use ottla_metadata::records::MetadataRecord as Record;
use ottla_proto::{ApiError, v1};

const MAX_ENTRIES: usize = 1_000;

impl Operation for v1::ExportAccessRequest {
    type Response = v1::ExportAccessResponse;

    async fn execute(
        self,
        Call { broker, deadline, .. }: Call<'_>,
    ) -> Result<Self::Response, ApiError> {
        let access = broker.metadata.current_image(deadline).await?.access.clone();
        let mut records = Image { access, ..Image::default() }.to_records();
        records.retain(|record| matches!(record, Record::UserChanged(_) | Record::AclAdded(_)));
        // Denials first, so that an interrupted import allows nothing more than the whole one.
        records.sort_by_key(
            |it| !matches!(it, Record::AclAdded(it) if it.acl.permission == Permission::Deny),
        );
        let entries = records.iter().map(|record| record.encode().into()).collect();
        Ok(v1::ExportAccessResponse { header: broker.header(), entries })
    }
}

impl Operation for v1::ImportAccessRequest {
    type Response = v1::ImportAccessResponse;

    async fn execute(
        self,
        Call { broker, deadline, .. }: Call<'_>,
    ) -> Result<Self::Response, ApiError> {
        let (records, image) = (decode(&self)?, broker.metadata.current_image(deadline).await?);
        let kept_users = Vec::from_iter(records.iter().filter_map(|record| {
            let Record::UserChanged(new) = record else { return None };
            (**image.access.users().get(&new.name)? != new.user).then(|| new.name.clone())
        }));
        if !self.validate_only {
            Box::pin(broker.metadata.administer(RemoteCommand::RestoreRecords(records), deadline))
                .await?;
        }
        Ok(v1::ImportAccessResponse { header: broker.header(), kept_users })
    }
}

fn decode(request: &v1::ImportAccessRequest) -> Result<Vec<Record>, ApiError> {
    if request.entries.len() > MAX_ENTRIES {
        return Err(ApiError::invalid(format!("a request may have {MAX_ENTRIES} entries")));
    }
    let decode = |entry: &bytes::Bytes| {
        let record = Record::decode(entry).map_err(|error| error.to_string())?;
        match &record {
            Record::AclAdded(it) => it.acl.check_storable()?,
            Record::UserChanged(it) => {
                ottla_access::check_user_name(&it.name, !it.user.credentials.is_empty())?;
                // The keys have the length of a salted password, so the same limits apply.
                for (mechanism, it) in &it.user.credentials {
                    ottla_access::scram::Credential::of_salted(
                        *mechanism,
                        &it.stored_key,
                        &it.salt,
                        it.iterations,
                    )?;
                }
            }
            _ => return Err("an entry is neither a user nor an ACL".to_owned()),
        }
        Ok(record)
    };
    request.entries.iter().map(decode).collect::<Result<_, _>>().map_err(ApiError::invalid)
}

/// The audit entry, which names every user and ACL, but no password hash.
pub(crate) fn describe_import(request: &v1::ImportAccessRequest) -> String {
    let names = decode(request).unwrap_or_default().into_iter().filter_map(|record| match record {
        Record::AclAdded(it) => Some(it.acl.to_string()),
        Record::UserChanged(it) => Some(format!("user {}", it.name)),
        _ => None,
    });
    let (entries, validate_only) = (Vec::from_iter(names), request.validate_only);
    format!("ImportAccessRequest {{ entries: {entries:?}, validate_only: {validate_only} }}")
}
