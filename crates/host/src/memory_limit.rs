//! The memory that this process may use, from Linux's cgroups and proc(5).

use std::path::{Path, PathBuf};

/// Returns the lowest limit of this process's cgroup and its ancestors, or the machine's memory.
#[must_use]
pub fn memory_limit() -> Option<u64> {
    limit(|path| std::fs::read_to_string(path).ok())
}

fn limit(read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    let cgroups = read("/proc/self/cgroup".as_ref()).unwrap_or_default();
    let files = cgroups.lines().filter_map(limit_files).flatten();
    let limits = files.filter_map(|file| read(&file)?.trim().parse().ok());
    let machine = read("/proc/meminfo".as_ref());
    limits.chain(machine.and_then(|text| crate::usage::kibibytes(&text, "MemTotal:"))).min()
}

/// A container may see its own cgroup as the root, which the ancestors include.
fn limit_files(cgroup: &str) -> Option<Vec<PathBuf>> {
    let (controllers, path) = cgroup.split_once(':')?.1.split_once(":/")?;
    let (root, names) = match controllers {
        "" => ("/sys/fs/cgroup", &["memory.max", "memory.high"][..]),
        "memory" => ("/sys/fs/cgroup/memory", &["memory.limit_in_bytes"][..]),
        _ => return None,
    };
    let dirs = Path::new(path).ancestors().map(|dir| Path::new(root).join(dir));
    Some(dirs.flat_map(|dir| names.iter().map(move |name| dir.join(name))).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_limit_of_either_cgroup_version_applies() {
        let with = |cgroup: &str, files: &[(&str, &str)]| {
            let common = [("/proc/self/cgroup", cgroup), ("/proc/meminfo", "MemTotal:  8 kB\n")];
            let all = || common.iter().chain(files);
            limit(|path| all().find(|it| path == Path::new(it.0)).map(|it| it.1.to_owned()))
        };
        let pod = [
            ("/sys/fs/cgroup/pod/app/memory.max", "max\n"),
            ("/sys/fs/cgroup/pod/memory.max", "500\n"),
        ];
        assert_eq!(with("0::/pod/app\n", &pod), Some(500));
        assert_eq!(with("0::/pod/app\n", &pod[..1]), Some(8192));
        let docker = [("/sys/fs/cgroup/memory/memory.limit_in_bytes", "600\n")];
        assert_eq!(with("5:cpu:/\n4:memory:/docker/abc\n", &docker), Some(600));
        assert_eq!(limit(|_| None), None);
    }
}
