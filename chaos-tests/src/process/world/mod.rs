//! Hosts for the nodes of one run, each with its own address and disk, and a network between
//! them that can be cut, slowed and made lossy in each direction. Needs root, and reports what
//! is missing. Without it nodes share loopback and one disk, and can only be killed and
//! paused.
//!
//! **Namespaces have no names.** A thread for each host calls `unshare` and starts the host's
//! processes; all hosts of a run share one mount namespace. Nothing is registered, as `ip
//! netns` would do. So when the run ends, by a panic or SIGKILL too, the kernel removes
//! networks, mounts and loop devices with the last thread, and the nodes with them (`setpriv
//! --pdeathsig`). Nothing is left to clean up, and runs that go on at the same time may use
//! the same addresses.
//!
//! **Packets pass through this process.** Each host has a TUN device whose other end is read
//! here (`switch`), and a pure function decides what becomes of each packet (`link`). Pairs of
//! veth devices with `tc` need `netem` for loss and latency, which not every kernel has, and
//! rules in three tools are harder to undo than a table in memory. It costs some microseconds
//! a packet, so nothing is benchmarked here.
//!
//! **Power is lost as in xfstests.** Each disk is an ext4 in a sparse file on a loop device.
//! To lose power, the file system is shut down without flushing its journal (`xfs_io -x -c
//! shutdown`), the node gets SIGKILL, and a new mount replays the journal. A `Vfs` that
//! remembers what was synced would need another binary than the one we ship, would not cover
//! sled, and would test our own idea of a sync. A ballast file fills a disk up. What these
//! disks cannot do is tear sectors or fail single calls; `SimVfs` does both.

mod disk;
mod host;
mod link;
mod switch;

pub use disk::{Disk, Frozen};
pub(crate) use host::Host;
pub use link::Conditions;

use anyhow::Context as _;
use std::ffi::OsStr;
use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use switch::Switch;

/// Threads of the runtime that clients run on.
const CLIENT_THREADS: usize = 2;

/// Programs of the system that this needs, with their Debian packages.
const TOOLS: [(&str, &str); 5] = [
    ("ip", "iproute2"),
    ("mount", "mount"),
    ("setpriv", "util-linux"),
    ("mkfs.ext4", "e2fsprogs"),
    ("xfs_io", "xfsprogs"),
];

/// The address of the clients.
pub const CLIENTS: Ipv4Addr = address(254);

#[must_use]
pub const fn address(node: u64) -> Ipv4Addr {
    // The same in every run, as networks of different runs are separate.
    Ipv4Addr::new(10, 77, 0, node as u8)
}

pub struct World {
    switch: Switch,
    clients: Host,
}

impl World {
    /// Checks whether this process can make a world with disks, by making one at the first
    /// call.
    ///
    /// # Errors
    /// What is missing: root, a program, or the permission of the kernel or a container.
    pub fn check() -> anyhow::Result<()> {
        static TRIED: OnceLock<Result<(), String>> = OnceLock::new();
        let tried = TRIED.get_or_init(|| try_one().map_err(|error| format!("{error:#}")));
        tried.clone().map_err(anyhow::Error::msg)
    }

    /// A world with clients only. The seed decides which packets get lost.
    ///
    /// # Errors
    /// What this process or system lacks.
    pub fn new(seed: u64) -> anyhow::Result<Arc<Self>> {
        // Now, and not in the middle of a run that needs the last of them.
        let path = std::env::var_os("PATH").unwrap_or_default();
        let missing = missing_tools(&path);
        anyhow::ensure!(missing.is_empty(), "not installed: {}", missing.join(", "));
        let (clients, device) = Host::first(CLIENTS).context("no world of its own")?;
        let switch = Switch::new(seed)?;
        switch.plug(CLIENTS, device);
        Ok(Arc::new(Self { switch, clients }))
    }

    /// Runs clients: everything that the future opens and starts is on their host.
    ///
    /// # Errors
    /// That of the work, or there is no thread for it.
    pub fn run<F, T>(&self, work: impl FnOnce() -> F + Send) -> anyhow::Result<T>
    where
        F: Future<Output = anyhow::Result<T>>,
        T: Send,
    {
        let namespaces = Arc::clone(self.clients.namespaces());
        let runtime = move || -> anyhow::Result<T> {
            namespaces.enter()?;
            let enter = move || {
                // Otherwise the client would reach no node, which must be seen at once.
                if let Err(error) = namespaces.enter() {
                    panic!("a client's thread does not get to its host: {error:#}");
                }
            };
            let runtime = tokio::runtime::Builder::new_multi_thread()
                .worker_threads(CLIENT_THREADS)
                .on_thread_start(enter)
                .enable_all()
                .build()?;
            runtime.block_on(work())
        };
        std::thread::scope(|scope| match scope.spawn(runtime).join() {
            Ok(done) => done,
            Err(panic) => std::panic::resume_unwind(panic),
        })
    }

    /// Adds a host for a node.
    pub(crate) fn add_host(&self, node: u64) -> anyhow::Result<Host> {
        let (host, device) = self.clients.beside(address(node))?;
        self.switch.plug(address(node), device);
        Ok(host)
    }

    /// Creates a disk for a node whose other files are in `dir`.
    pub(crate) fn add_disk(&self, dir: &Path) -> anyhow::Result<Disk> {
        let dir = dir.to_owned();
        self.clients.run(move || Disk::create(&dir))?
    }

    /// Changes the line from one host to another, in that direction.
    pub fn line(&self, from: Ipv4Addr, to: Ipv4Addr, change: impl FnOnce(&mut Conditions)) {
        self.switch.set(from, to, change);
    }

    /// Removes all conditions from every line.
    pub fn heal(&self) {
        self.switch.heal();
    }
}

fn try_one() -> anyhow::Result<()> {
    anyhow::ensure!(nix::unistd::geteuid().is_root(), "only root may make networks and disks");
    let dir = tempfile::tempdir()?;
    let world = World::new(0)?;
    let _disk = world.add_disk(dir.path())?;
    Ok(())
}

/// Programs that are in none of the directories of `path`.
fn missing_tools(path: &OsStr) -> Vec<String> {
    let is_there = |tool: &str| std::env::split_paths(path).any(|dir| dir.join(tool).is_file());
    let missing = TOOLS.iter().filter(|(tool, _)| !is_there(tool));
    missing.map(|(tool, package)| format!("{tool} (Debian: {package})")).collect()
}

#[cfg(test)]
mod tests {
    use super::{TOOLS, missing_tools};

    #[test]
    fn what_is_missing_is_named_with_its_package() {
        let dir = tempfile::tempdir().expect("a folder");
        for (tool, _) in TOOLS.iter().filter(|(tool, _)| *tool != "xfs_io") {
            std::fs::write(dir.path().join(tool), "").expect("a file");
        }
        assert_eq!(missing_tools(dir.path().as_os_str()), ["xfs_io (Debian: xfsprogs)"]);
        assert_eq!(missing_tools("".as_ref()).len(), TOOLS.len());
    }
}
