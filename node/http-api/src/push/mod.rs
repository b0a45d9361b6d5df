//! Pushes the jobs of queues to webhooks. Each queue's coordinator runs one worker for it.

mod guard;
mod headers;
mod message;
mod pace;
mod pusher;
mod sender;

pub use guard::Guard;

use futures::future::BoxFuture;
use message::Signer;
use ottla_broker::Broker;
use ottla_broker::share::{PushTarget, PushTargets};
use ottla_host::Network;
use ottla_proto::v1;
use ottla_tls::PemClient;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use tokio_util::sync::{CancellationToken, DropGuard};

const CONCURRENCY: RangeInclusive<u32> = 1..=256;
const MAX_CA_BYTES: usize = 64 * 1024;

/// How a node reaches receivers.
pub struct Egress {
    pub broker: Arc<Broker>,
    pub network: Arc<dyn Network>,
    pub guard: Arc<Guard>,
    /// The ports that this node listens on.
    pub own_ports: Vec<u16>,
}

/// Validates the fields that are set.
///
/// # Errors
/// What is wrong with one, without secrets.
pub fn check(guard: &Guard, push: &v1::Push) -> Result<(), String> {
    push.url.as_deref().map(|url| guard.check_url(url)).transpose()?;
    Signer::new(&push.secrets)?;
    headers::parse(push.headers())?;
    if push.max_concurrency.is_some_and(|count| !CONCURRENCY.contains(&count)) {
        return Err(format!("the concurrency must be between 1 and {}", CONCURRENCY.end()));
    }
    match push.ca() {
        "" => Ok(()),
        ca if ca.len() > MAX_CA_BYTES => Err(format!("the CA has more than {MAX_CA_BYTES} bytes")),
        ca => PemClient::new(ca, "", "").map(drop).map_err(|error| error.to_string()),
    }
}

/// Runs a pusher for each queue that this node coordinates, until `stop`.
pub fn run(egress: Egress, stop: CancellationToken) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let mut targets = PushTargets::watch(&egress.broker);
        let egress = Arc::new(egress);
        let mut running: BTreeMap<Arc<str>, (PushTarget, DropGuard)> = BTreeMap::new();
        while let Some(mut wanted) = stop.run_until_cancelled(targets.changed()).await {
            wanted.retain(|_, target| !target.settings().paused());
            // A pusher that is stopped finishes its requests in flight.
            running.retain(|group, (target, _)| {
                wanted.get(group).is_some_and(|now| now.is_same(target))
            });
            for (group, target) in wanted {
                running.entry(group).or_insert_with(|| {
                    let stop = stop.child_token();
                    tokio::spawn(pusher::run(Arc::clone(&egress), target.clone(), stop.clone()));
                    (target, stop.drop_guard())
                });
            }
        }
    })
}
