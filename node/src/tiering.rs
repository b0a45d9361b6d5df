//! Opens the bucket of tiered storage, from the node's configuration.

use crate::config::{ConfigError, NodeConfig};
use ottla_tier::{Bucket, BucketOptions, Store, StoreOptions, open_store};
use std::sync::Arc;
use std::time::Duration;

/// Validates the options, credentials and keys. Blocks.
pub(crate) fn check(config: &NodeConfig) -> Result<(), ConfigError> {
    let mut config = config.clone();
    // Opening the real directory would create it.
    if let Some(url) = config.remote_storage_url.as_mut().filter(|it| it.starts_with("file:///")) {
        url.truncate("file:///".len());
    }
    open(&config, None).map(drop)
}

/// Does not contact the store. `replacement` is used instead of the configured one. Blocks.
pub(crate) fn open(
    config: &NodeConfig,
    replacement: Option<Arc<dyn Store>>,
) -> Result<Option<Arc<Bucket>>, ConfigError> {
    let Some(url) = &config.remote_storage_url else { return Ok(None) };
    let options = StoreOptions {
        url,
        endpoint: config.remote_storage_endpoint.as_deref(),
        region: config.remote_storage_region.as_deref(),
        is_virtual_hosted: config.remote_storage_addressing.as_ref().map(|it| it == "virtual"),
        bulk_delete: config.remote_storage_bulk_delete,
        checksums: config.remote_storage_checksums,
        credentials: config.remote_storage_credentials.as_deref(),
        ca: config.tls_ca.as_deref(),
    };
    let store = replacement.map_or_else(|| open_store(&options), Ok);
    let store = store.map_err(|(option, message)| ConfigError::invalid(option, message))?;
    let options = BucketOptions {
        url: url.trim_end_matches('/').to_owned(),
        keys: config.remote_encryption_keys.clone(),
        cache_bytes: config.remote_cache_bytes as usize,
        object_bytes: config.remote_object_bytes,
        upload_buffer_bytes: config.upload_buffer_bytes(),
        max_requests: config.remote_max_requests as usize,
        download_bytes_per_second: config.remote_download_bytes_per_second,
        upload_bytes_per_second: config.remote_upload_bytes_per_second,
        upload_interval: Duration::from_millis(config.remote_upload_interval_ms),
        delete_delay: Duration::from_millis(config.remote_delete_delay_ms),
    };
    let bucket = Bucket::open(store, options);
    let bucket =
        bucket.map_err(|message| ConfigError::invalid("remote_encryption_keys", message))?;
    Ok(Some(Arc::new(bucket)))
}
