//! The disk of a host: a file system in a file, which can lose power and fill up.
//!
//! To lose power it uses the `shutdown` call of ext4, without flushing the journal, as kernel
//! developers do to test file systems. Data that is only in memory is lost at once, synced
//! data is on the disk, and the next mount replays the journal.

use super::host::run;
use anyhow::Context as _;
use std::fs::{self, File, OpenOptions};
use std::io::Read as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

/// Enough for half an hour's records and the metadata of a small cluster.
const BYTES: u64 = 1024 * 1024 * 1024;

/// Size of the journal: enough for such a disk, and small beside it.
const JOURNAL_MIB: &str = "size=16";

/// The root cgroup of version 1, which contains all processes.
const WRITE_LIMITS: &str = "/sys/fs/cgroup/blkio/blkio.throttle.write_bps_device";

/// A file that fills the disk.
const BALLAST: &str = "ballast";

#[derive(Debug)]
pub struct Disk {
    image: PathBuf,
    mounted_at: PathBuf,
}

/// Thaws a disk on drop.
pub struct Frozen(Child);

impl Drop for Frozen {
    fn drop(&mut self) {
        // Waiting closes the shell's input.
        let _status = self.0.wait();
    }
}

impl Disk {
    /// Creates an empty disk in a file below `dir`, and mounts it below `dir`.
    pub(super) fn create(dir: &Path) -> anyhow::Result<Self> {
        let disk = Self { image: dir.join("disk.img"), mounted_at: dir.join("disk") };
        fs::create_dir_all(&disk.mounted_at)?;
        File::create(&disk.image)?.set_len(BYTES)?;
        let image = disk.image.to_string_lossy();
        // All work now: what the kernel would write later is noise in a test.
        let now = "lazy_itable_init=0,lazy_journal_init=0,nodiscard";
        // No reserved blocks: the disk is full for root too.
        run("mkfs.ext4", &["-q", "-F", "-m", "0", "-J", JOURNAL_MIB, "-E", now, &image])?;
        disk.mount()?;
        Ok(disk)
    }

    /// The directory where it is mounted.
    pub fn path(&self) -> &Path {
        &self.mounted_at
    }

    fn ballast(&self) -> PathBuf {
        self.mounted_at.join(BALLAST)
    }

    fn mount(&self) -> anyhow::Result<()> {
        let (image, path) = (self.image.to_string_lossy(), self.mounted_at.to_string_lossy());
        run("mount", &["-o", "loop", "-t", "ext4", &image, &path])
    }

    /// Loses all unsynced data. The disk must not be used any more.
    pub fn lose_power(&self) -> anyhow::Result<()> {
        let path = self.mounted_at.to_string_lossy();
        run("xfs_io", &["-x", "-c", "shutdown", &path])
    }

    /// Makes every write hang until the result is dropped.
    pub fn freeze(&self) -> anyhow::Result<Frozen> {
        // The shell outlives a killed test, because a process that waits for the disk cannot be killed.
        let script = r#"fsfreeze -f "$0" && { trap '' PIPE; echo; read -r _; fsfreeze -u "$0"; }"#;
        let mut shell = Command::new("sh");
        shell.args(["-c", script]).arg(&self.mounted_at).process_group(0);
        let mut frozen = Frozen(shell.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?);
        frozen
            .0
            .stdout
            .as_mut()
            .context("no pipe")?
            .read_exact(&mut [0])
            .context("fsfreeze failed")?;
        Ok(frozen)
    }

    /// The file that limits the write rate of this process and its children, by device.
    ///
    /// # Errors
    /// No cgroup of this process has an I/O controller.
    pub fn write_limits() -> anyhow::Result<PathBuf> {
        let cgroups = fs::read_to_string("/proc/self/cgroup")?;
        let own = cgroups.lines().find_map(|line| line.strip_prefix("0::/")).unwrap_or_default();
        let v2 = Path::new(own)
            .ancestors()
            .map(|it| Path::new("/sys/fs/cgroup").join(it).join("io.max"));
        let mut files = std::iter::once(PathBuf::from(WRITE_LIMITS)).chain(v2);
        files.find(|file| file.exists()).context("no cgroup has an I/O controller")
    }

    /// Limits the disk to so many bytes a second, until it loses power; 0 is no limit.
    ///
    /// # Errors
    /// This system cannot do that ([`Disk::write_limits`]).
    pub fn slow_down(&self, bytes_per_second: u64) -> anyhow::Result<()> {
        let device = nix::sys::stat::stat(&self.mounted_at)?.st_dev;
        let (major, minor) = (nix::sys::stat::major(device), nix::sys::stat::minor(device));
        let file = Self::write_limits()?;
        let limit = match (file.ends_with("io.max"), bytes_per_second) {
            (true, 0) => format!("{major}:{minor} wbps=max"),
            (true, rate) => format!("{major}:{minor} wbps={rate}"),
            (false, rate) => format!("{major}:{minor} {rate}"),
        };
        fs::write(file, &limit).with_context(|| format!("limit of a disk: {limit}"))
    }

    /// Removes the limit, as the next file system may get the same device.
    fn is_quick_again(&self) {
        // Fails only if there is no limit: the device is gone, or there is no I/O controller.
        drop(self.slow_down(0));
    }

    /// Mounts it again after a loss of power.
    pub fn regain_power(&self) -> anyhow::Result<()> {
        self.is_quick_again();
        run("umount", &[&self.mounted_at.to_string_lossy()])?;
        self.mount()
    }

    /// Fills the disk up to about so many free bytes. Replaces an earlier ballast.
    pub fn leave(&self, bytes: u64) -> anyhow::Result<()> {
        let file = OpenOptions::new().create(true).append(true).open(self.ballast())?;
        file.set_len(0)?;
        // Data that has no blocks yet counts as free.
        nix::unistd::syncfs(&file)?;
        let found = nix::sys::statvfs::fstatvfs(&file)?;
        let free = found.blocks_available() * found.fragment_size();
        let take = i64::try_from(free.saturating_sub(bytes))?;
        nix::fcntl::fallocate(&file, nix::fcntl::FallocateFlags::empty(), 0, take)?;
        Ok(file.sync_all()?)
    }

    /// Fills the disk up completely.
    pub fn fill(&self) -> anyhow::Result<()> {
        let file = OpenOptions::new().create(true).append(true).open(self.ballast())?;
        let mut step = BYTES;
        // In halves, until no block is left.
        while step >= 4096 {
            let length = file.metadata()?.len();
            let reserve = nix::fcntl::fallocate(
                &file,
                nix::fcntl::FallocateFlags::empty(),
                length as i64,
                step as i64,
            );
            match reserve {
                Ok(()) => {}
                Err(nix::errno::Errno::ENOSPC) => step /= 2,
                Err(error) => return Err(error).context("ballast"),
            }
        }
        Ok(())
    }

    /// Removes the ballast.
    pub fn free(&self) -> anyhow::Result<()> {
        // A loss of power may have removed it.
        if self.ballast().try_exists()? {
            fs::remove_file(self.ballast())?;
        }
        // Or a loss of power would bring the ballast back.
        Ok(File::open(&self.mounted_at)?.sync_all()?)
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        self.is_quick_again();
        // Otherwise the mount namespace removes it later.
        let _unmounted = run("umount", &["-l", &self.mounted_at.to_string_lossy()]);
    }
}
