//! A member of the group that dies again and again without leaving it. It has a runtime of its
//! own, which is dropped with all its connections.

use super::access::Connector;
use crate::members::{Habits, Member};
use anyhow::Context as _;
use tokio::runtime::{Builder, Runtime};

/// Ends everything in the runtime at once when it is dropped.
struct Life(Option<Runtime>);

impl Life {
    fn begin() -> anyhow::Result<Self> {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build();
        Ok(Self(Some(runtime.context("a member's runtime")?)))
    }
}

impl Drop for Life {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

/// Runs the member, drops it and starts it again, until the run is over.
pub(super) async fn mortal(
    mut member: Member,
    connector: Connector,
    Habits { stays, away, .. }: Habits,
) -> anyhow::Result<()> {
    loop {
        let life = Life::begin()?;
        let (alive, connector) = (member.clone(), connector.clone());
        let connect = move || {
            let connector = connector.clone();
            async move { connector.connect().await }
        };
        if let Some(runtime) = &life.0 {
            let lived = runtime.spawn(alive.live(connect));
            if !member.pause(stays).await {
                return lived.await.context("the mortal member panicked")?;
            }
        }
        drop(life);
        if !member.pause(away).await {
            return Ok(());
        }
    }
}
