//! Resolves names of hosts, and remembers the last addresses for when name servers are slow or
//! down.
//!
//! A resolver may take ten seconds to give up (resolv.conf(5)), and a machine that dies may
//! take a name server with it, just when the other nodes have to find each other.
//!
//! Not its job: whether the host at an address is the right one.

use futures::FutureExt;
use futures::future::{BoxFuture, select_all};
use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{Semaphore, watch};

/// Longest wait for a new answer about a host that is known: far more than a name server
/// takes, and well within a connection's timeout.
const PATIENCE: Duration = Duration::from_millis(100);

/// How often a pending lookup of an unknown host is repeated. Otherwise nodes that start during a
/// DNS outage would join up to a resolver timeout apart, which is longer than elections wait.
const HEDGE_INTERVAL: Duration = Duration::from_secs(1);

/// The most repeated lookups in flight. Each occupies a blocking thread.
const MAX_HEDGES: usize = 64;

/// Hosts that are remembered. Beyond that any of them is forgotten for a new one.
const KEPT: usize = 1024;

/// A resolver.
pub trait Lookup: Send + Sync + 'static {
    /// The addresses of a host, whose ports mean nothing. No timeout.
    fn look_up(&self, host: &str) -> BoxFuture<'static, io::Result<Vec<SocketAddr>>>;
}

/// Resolves hosts, and remembers their addresses.
#[derive(Clone)]
pub struct Names {
    lookup: Arc<dyn Lookup>,
    hosts: Arc<Mutex<HashMap<String, Host>>>,
    hedges: Arc<Semaphore>,
}

#[derive(Default)]
struct Host {
    /// The last answer; empty if there was none.
    addresses: Vec<SocketAddr>,
    /// The result of the lookup that is running.
    answer: Option<watch::Receiver<Option<Answer>>>,
}

type Answer = Result<Vec<SocketAddr>, (io::ErrorKind, String)>;

impl Names {
    /// Uses `lookup`, with one request at a time for each known host.
    pub fn new(lookup: impl Lookup) -> Self {
        Self {
            lookup: Arc::new(lookup),
            hosts: Arc::default(),
            hedges: Arc::new(Semaphore::new(MAX_HEDGES)),
        }
    }

    /// The addresses of a port of a host.
    ///
    /// # Errors
    /// That of the lookup, if the host was never found.
    pub async fn find(&self, host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
        let mut found = match host.parse::<IpAddr>() {
            Ok(address) => vec![SocketAddr::new(address, port)],
            Err(_) => self.addresses(host).await?,
        };
        found.iter_mut().for_each(|address| address.set_port(port));
        Ok(found)
    }

    async fn addresses(&self, host: &str) -> io::Result<Vec<SocketAddr>> {
        let (before, mut answer) = self.ask(host);
        let answered = answer.wait_for(Option::is_some);
        let answered = if before.is_empty() {
            answered.await
        } else {
            match tokio::time::timeout(PATIENCE, answered).await {
                Ok(answered) => answered,
                Err(_elapsed) => return Ok(before),
            }
        };
        let lost =
            || Err((io::ErrorKind::Interrupted, format!("the lookup of {host} was aborted")));
        match answered.map_or_else(|_| lost(), |answer| answer.clone().unwrap_or_else(lost)) {
            Ok(found) => Ok(found),
            Err(_) if !before.is_empty() => Ok(before),
            Err((kind, what)) => Err(io::Error::new(kind, what)),
        }
    }

    /// The last known addresses, and where the new answer will arrive. If the caller stops
    /// waiting, the lookup goes on for the next one.
    fn ask(&self, host: &str) -> (Vec<SocketAddr>, watch::Receiver<Option<Answer>>) {
        let mut hosts = lock(&self.hosts);
        if hosts.len() >= KEPT
            && !hosts.contains_key(host)
            && let Some(any) = hosts.keys().next().cloned()
        {
            hosts.remove(&any);
        }
        let known = hosts.entry(host.to_owned()).or_default();
        // A lookup without a sender was lost with its runtime.
        let in_flight = known.answer.as_ref().filter(|answer| answer.has_changed().is_ok());
        if let Some(answer) = in_flight {
            return (known.addresses.clone(), answer.clone());
        }
        let (sender, answer) = watch::channel(None);
        known.answer = Some(answer.clone());
        let before = known.addresses.clone();
        drop(hosts);
        let (lookup, names, host) = (self.lookup.look_up(host), self.clone(), host.to_owned());
        let is_known = !before.is_empty();
        tokio::spawn(async move {
            let found = if is_known { lookup.await } else { names.hedge(&host, lookup).await };
            let found = found.map_err(|error| (error.kind(), error.to_string()));
            if let Some(known) = lock(&names.hosts).get_mut(&host) {
                known.answer = None;
                if let Ok(addresses) = &found {
                    known.addresses.clone_from(addresses);
                }
            }
            sender.send_replace(Some(found));
        });
        (before, answer)
    }

    /// Repeats a lookup while it is pending, and returns the first result.
    async fn hedge(
        &self,
        host: &str,
        first: BoxFuture<'static, io::Result<Vec<SocketAddr>>>,
    ) -> io::Result<Vec<SocketAddr>> {
        let mut pending = vec![first];
        loop {
            if let Ok((found, ..)) =
                tokio::time::timeout(HEDGE_INTERVAL, select_all(&mut pending)).await
            {
                return found;
            }
            if let Ok(permit) = Arc::clone(&self.hedges).try_acquire_owned() {
                // The system's lookup cannot be cancelled, so a task holds the permit until it ends.
                let task = tokio::spawn(self.lookup.look_up(host).inspect(|_| drop(permit)));
                pending.push(task.map(|joined| joined?).boxed());
            }
        }
    }
}

fn lock(hosts: &Mutex<HashMap<String, Host>>) -> MutexGuard<'_, HashMap<String, Host>> {
    // The map is never left half changed.
    hosts.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
    use tokio::time::Instant;

    /// A slow resolver, which finds each host at another address the next time.
    #[derive(Clone, Default)]
    struct Resolver {
        takes_ms: Arc<AtomicU64>,
        fails: Arc<AtomicU64>,
        asked: Arc<AtomicUsize>,
    }

    impl Lookup for Resolver {
        fn look_up(&self, _: &str) -> BoxFuture<'static, io::Result<Vec<SocketAddr>>> {
            let nth = self.asked.fetch_add(1, Relaxed) as u8;
            let (takes, fails) = (self.takes_ms.load(Relaxed), self.fails.load(Relaxed) > 0);
            async move {
                tokio::time::sleep(Duration::from_millis(takes)).await;
                let found = vec![SocketAddr::from(([10, 0, 0, nth], 0))];
                if fails { Err(io::ErrorKind::NotFound.into()) } else { Ok(found) }
            }
            .boxed()
        }
    }

    fn at(nth: u8) -> Vec<SocketAddr> {
        vec![SocketAddr::from(([10, 0, 0, nth], 7))]
    }

    #[tokio::test(start_paused = true)]
    async fn a_host_found_before_is_found_without_an_answer() {
        let resolver = Resolver::default();
        let names = Names::new(resolver.clone());
        assert_eq!(names.find("a", 7).await.expect("found"), at(0));
        assert_eq!(names.find("a", 7).await.expect("found"), at(1), "it may have moved");
        resolver.fails.store(1, Relaxed);
        assert_eq!(names.find("a", 7).await.expect("found"), at(1), "as before");
        let never = names.find("b", 7).await.expect_err("never found");
        assert_eq!(never.kind(), io::ErrorKind::NotFound);
        resolver.fails.store(0, Relaxed);

        resolver.takes_ms.store(10_000, Relaxed);
        let asked = resolver.asked.load(Relaxed);
        let begun = Instant::now();
        for _ in 0..20 {
            assert_eq!(names.find("a", 7).await.expect("found"), at(1));
        }
        assert_eq!(begun.elapsed(), PATIENCE * 20);
        assert_eq!(resolver.asked.load(Relaxed), asked + 1, "one lookup at a time");
        tokio::time::sleep(Duration::from_secs(10)).await;
        assert_eq!(names.find("a", 7).await.expect("found"), at(asked as u8), "the late answer");
    }

    #[tokio::test(start_paused = true)]
    async fn who_gives_up_leaves_the_answer_to_the_next() {
        let resolver = Resolver::default();
        resolver.takes_ms.store(700, Relaxed);
        let names = Names::new(resolver.clone());
        let within = Duration::from_millis(500);
        tokio::time::timeout(within, names.find("a", 7)).await.expect_err("too late");
        tokio::time::sleep(within).await;
        let second = tokio::time::timeout(within, names.find("a", 7)).await;
        assert_eq!(second.expect("in time").expect("found"), at(0));
    }

    #[tokio::test(start_paused = true)]
    async fn an_unknown_host_is_found_soon_after_an_outage() {
        let resolver = Resolver::default();
        resolver.takes_ms.store(10_000, Relaxed);
        let names = Names::new(resolver.clone());
        let outage = Duration::from_millis(2_500);
        tokio::time::timeout(outage, names.find("a", 7)).await.expect_err("pending");
        resolver.takes_ms.store(0, Relaxed);
        let found = tokio::time::timeout(HEDGE_INTERVAL, names.find("a", 7)).await;
        assert_eq!(found.expect("in time").expect("found"), at(3));
    }

    #[tokio::test(start_paused = true)]
    async fn repeated_lookups_are_bounded() {
        let resolver = Resolver::default();
        resolver.takes_ms.store(600_000, Relaxed);
        Names::new(resolver.clone()).find("a", 7).await.expect("found");
        assert_eq!(resolver.asked.load(Relaxed), 1 + MAX_HEDGES);
    }

    #[tokio::test]
    async fn addresses_are_no_names_and_few_names_are_kept() {
        let resolver = Resolver::default();
        let names = Names::new(resolver.clone());
        let found = names.find("::1", 7).await.expect("an address");
        assert_eq!(found, [SocketAddr::from(([0, 0, 0, 0, 0, 0, 0, 1], 7))]);
        assert_eq!(resolver.asked.load(Relaxed), 0);
        for nth in 0..KEPT + 10 {
            names.find(&format!("host-{nth}"), 7).await.expect("found");
        }
        assert_eq!(lock(&names.hosts).len(), KEPT);
    }
}
