//! Reads the memory limit of the process's control group, and the machine's memory. Source: cgroups(7), proc(5).

use std::fs;
use std::path::Path;

/// Version 1 reports a number near `i64::MAX` for a group without a limit.
const UNLIMITED_FROM: u64 = 1 << 62;

/// Returns the lowest limit of the process's group and its ancestors. `root` contains `proc` and `sys`.
///
/// A container often has its own group mounted as the top of the hierarchy, while `/proc` shows the path on the host.
/// That path then does not exist, and its last ancestor has the limit.
pub(super) fn memory_limit(root: &Path) -> Option<u64> {
    let groups = fs::read_to_string(root.join("proc/self/cgroup")).ok()?;
    let limit_of = |line: &str| {
        let (controllers, group) = line.split_once(':')?.1.split_once(':')?;
        let (mount, file) = match controllers {
            "" => ("sys/fs/cgroup", "memory.max"),
            _ if controllers.split(',').any(|name| name == "memory") => {
                ("sys/fs/cgroup/memory", "memory.limit_in_bytes")
            }
            _ => return None,
        };
        let read = |group: &Path| fs::read_to_string(root.join(mount).join(group).join(file)).ok()?.trim().parse().ok();
        Path::new(group.trim_start_matches('/')).ancestors().filter_map(read).min()
    };
    groups.lines().filter_map(limit_of).min().filter(|limit: &u64| *limit < UNLIMITED_FROM)
}

pub(super) fn machine_memory(root: &Path) -> Option<u64> {
    let text = fs::read_to_string(root.join("proc/meminfo")).ok()?;
    let kib = text.lines().find_map(|line| line.strip_prefix("MemTotal:")?.strip_suffix("kB"))?;
    kib.trim().parse::<u64>().ok()?.checked_mul(1_024)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the limit for a process in `groups`, with these files below `/sys/fs/cgroup`.
    fn limit(groups: &str, files: &[(&str, &str)]) -> Option<u64> {
        let root = tempfile::tempdir().expect("a temporary directory");
        let files = files.iter().map(|(path, text)| (format!("sys/fs/cgroup/{path}"), *text));
        for (path, text) in files.chain([("proc/self/cgroup".to_owned(), groups)]) {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().expect("a parent")).expect("created");
            fs::write(path, text).expect("written");
        }
        memory_limit(root.path())
    }

    #[test]
    fn version_2_has_the_lowest_limit_of_the_group_and_its_ancestors() {
        assert_eq!(limit("0::/\n", &[("memory.max", "1000\n")]), Some(1000));
        assert_eq!(limit("0::/\n", &[("memory.max", "max\n")]), None);
        let nested = [("a/memory.max", "500\n"), ("a/b/memory.max", "max\n"), ("a/b/c/memory.max", "700\n")];
        assert_eq!(limit("0::/a/b/c\n", &nested), Some(500));
    }

    #[test]
    fn the_memory_of_the_machine_is_its_total() {
        let root = tempfile::tempdir().expect("a temporary directory");
        assert_eq!(machine_memory(root.path()), None);
        fs::create_dir(root.path().join("proc")).expect("created");
        fs::write(root.path().join("proc/meminfo"), "MemTotal:    2048 kB\nMemFree:   7 kB\n").expect("written");
        assert_eq!(machine_memory(root.path()), Some(2 << 20));
    }

    #[test]
    fn version_1_is_read_on_a_host_and_in_a_container() {
        let groups = "5:cpu,cpuacct:/other\n4:memory:/pods/a\n0::/\n";
        let unlimited = ("memory/memory.limit_in_bytes", "9223372036854771712\n");
        assert_eq!(limit(groups, &[unlimited, ("memory/pods/a/memory.limit_in_bytes", "800\n")]), Some(800));
        assert_eq!(limit(groups, &[("memory/memory.limit_in_bytes", "900\n")]), Some(900));
        assert_eq!(limit(groups, &[unlimited]), None);
        assert_eq!(limit("", &[]), None);
    }
}
