//! Runs the background work of tiered storage.

use crate::tier::Tier;
use crate::{catalog, damage, owner, sweep, upload};
use futures::future::BoxFuture;
use std::sync::Arc;

impl Tier {
    /// Works until it is dropped.
    pub fn run(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            tokio::join!(
                owner::run(&self),
                upload::run(&self),
                catalog::run(&self),
                damage::run(&self),
                sweep::run(&self)
            );
        })
    }
}
