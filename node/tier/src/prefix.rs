//! What a prefix contains besides its `owner` object, which may be lost.

use crate::Result;
use crate::bucket::Bucket;
use crate::core::names;

/// The catalog directory of one cluster.
pub(crate) struct CatalogDir {
    pub(crate) incarnation: u64,
    /// Oldest first.
    pub(crate) catalogs: Vec<String>,
    /// Another cluster was restored from this one.
    pub(crate) is_superseded: bool,
    /// The cluster has found a catalog outside its history.
    pub(crate) has_diverged: bool,
}

impl CatalogDir {
    /// Whether its cluster may own the prefix.
    pub(crate) fn is_current(&self) -> bool {
        !self.is_superseded && !self.catalogs.is_empty()
    }
}

pub(crate) async fn catalog_dir(bucket: &Bucket, incarnation: u64) -> Result<CatalogDir> {
    let mut catalogs = bucket.list(&names::catalog_dir(incarnation)).await?.objects;
    let is_superseded = catalogs.contains(&names::superseded(incarnation));
    let has_diverged = catalogs.contains(&names::diverged(incarnation));
    catalogs.retain(|name| names::catalog_time(name).is_some());
    Ok(CatalogDir { incarnation, catalogs, is_superseded, has_diverged })
}

/// The catalog directories of all clusters but one.
pub(crate) async fn other_clusters(bucket: &Bucket, own: Option<u64>) -> Result<Vec<CatalogDir>> {
    let mut found = Vec::new();
    for dir in bucket.list(names::CATALOGS).await?.dirs {
        if let Some(incarnation) = names::incarnation_of(&dir).filter(|it| Some(*it) != own) {
            found.push(catalog_dir(bucket, incarnation).await?);
        }
    }
    Ok(found)
}

/// Returns the name of an object, unless the prefix is empty. Empty directories do not count.
pub(crate) async fn any_object(bucket: &Bucket) -> Result<Option<String>> {
    let mut dirs = vec![String::new()];
    while let Some(dir) = dirs.pop() {
        let listing = bucket.list(&dir).await?;
        // S3 consoles create a folder as an object with the folder's name.
        if let Some(name) = listing.objects.into_iter().find(|name| *name != dir) {
            return Ok(Some(name));
        }
        // A dedicated file system has `lost+found`, which only root can read.
        dirs.extend(listing.dirs.into_iter().filter(|it| *it != dir && it != "lost+found"));
    }
    Ok(None)
}
