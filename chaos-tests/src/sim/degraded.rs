//! Carries out a [`Degradation`] under the liveness oracles.

use super::bucket::Bucket;
use super::cluster::{Cluster, name};
use super::{network, trace};
use crate::liveness::{Degradation, DiskFault, Monitor};
use anyhow::Context as _;
use std::time::Duration;

/// A node that has failed repeatedly stays sidelined for up to two minutes.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(150);

/// Each call to a slow disk takes this long.
const SLOW_CALL: Duration = Duration::from_millis(1_100);

impl Cluster {
    pub(super) fn degrade(
        &mut self,
        fault: Degradation,
        target: u64,
        monitor: &Monitor,
    ) -> anyhow::Result<()> {
        self.await_recovery(monitor)?;
        trace::told(&format!("{fault:?} of node {target} starts"));
        let links = fault.links(target, &self.all()).into_iter();
        network::set_faults(links.map(|(from, to, fault)| (name(from), name(to), fault)).collect());
        self.bucket.iter().for_each(Bucket::draw_faults);
        let until = self.elapsed() + fault.duration();
        for (id, node) in &self.nodes {
            let delay =
                |delay| _ = self.disk_delays.borrow_mut().insert(node.added, (delay, until));
            match fault.disk(*id == target) {
                // Each speed gets another grace.
                Some(DiskFault::Slow) if fault.slows_commits() => {
                    delay(SLOW_CALL / (1 << (target % 3)))
                }
                Some(DiskFault::Slow) => delay(SLOW_CALL),
                Some(DiskFault::Hung) => delay(Duration::MAX),
                Some(DiskFault::Full) => node.disk.files.fill(),
                None => {}
            }
        }
        monitor.reset();
        self.run_for(fault.duration())?;
        while !monitor.is_complete(fault) {
            self.run_for(Duration::from_secs(1))?;
        }
        trace::told(&format!(
            "{fault:?}: the longest stall took {:.1?}",
            monitor.check(fault, std::time::Duration::ZERO)?
        ));
        network::set_faults(Vec::new());
        self.disk_delays.take();
        self.nodes.values().for_each(|node| node.disk.files.heal());
        self.await_recovery(monitor).with_context(|| format!("after {fault:?}"))
    }

    fn await_recovery(&mut self, monitor: &Monitor) -> anyhow::Result<()> {
        monitor.reset();
        // A follower may need the bucket to catch up.
        self.bucket.iter().for_each(Bucket::heal);
        let deadline = self.elapsed() + RECOVERY_TIMEOUT;
        while let Err(error) = monitor.check_recovered() {
            trace::told(&format!("waiting: {error}"));
            anyhow::ensure!(self.elapsed() < deadline, error);
            self.run_for(Duration::from_millis(500))?;
        }
        Ok(())
    }
}
