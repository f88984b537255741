//! How much memory this process may use: the machine's, or what its control groups leave of it.
//!
//! - A container sees the machine's memory in every other place, and is killed when it takes more
//!   than its own.
//! - Each group is limited by those around it, so the lowest limit on the way up counts
//!   (cgroups(7)).

use std::path::{Path, PathBuf};

use crate::mount_table::{self, Mount};

/// Reads a whole file; `None` if it can't be read.
type Read<'a> = &'a dyn Fn(&Path) -> Option<String>;

/// The bytes that this process may use.
#[expect(unsafe_code, reason = "rustix has only the sysinfo of Linux")]
pub fn usable_bytes() -> u64 {
    // SAFETY: the call takes no pointer.
    let read_sysconf = |name| u64::try_from(unsafe { libc::sysconf(name) }).unwrap_or(u64::MAX);
    // rustix's `page_size` crashes under Valgrind, which the cost gates use.
    let total = read_sysconf(libc::_SC_PHYS_PAGES).saturating_mul(read_sysconf(libc::_SC_PAGESIZE));
    cgroup_limit(&|path| crate::kernel_file(path)).map_or(total, |limit| limit.min(total))
}

/// The lowest limit of the groups that this process is in, if there is one.
fn cgroup_limit(read: Read<'_>) -> Option<u64> {
    let groups = read(Path::new("/proc/self/cgroup"))?;
    let mounts = read(Path::new(mount_table::PATH))?;
    let limits = mount_table::parse(&mounts).filter_map(|mount| {
        let mount = CgroupMount::of(mount)?;
        let group = groups.lines().find_map(|line| mount.group(line))?;
        mount.limit(group, read)
    });
    limits.min()
}

/// Where the groups that limit memory are shown.
struct CgroupMount {
    /// What of the tree of groups is shown there: in a container often only its own.
    root: PathBuf,
    point: PathBuf,
    is_v2: bool,
}

impl CgroupMount {
    fn of(mount: Mount<'_>) -> Option<Self> {
        let is_v2 = match mount.kind {
            "cgroup2" => true,
            "cgroup" if mount.options().any(|option| option == "memory") => false,
            _ => return None,
        };
        Some(Self {
            root: mount.root,
            point: mount.point,
            is_v2,
        })
    }

    /// The process's group in this tree, from a line of its own: `number:controllers:path`, with
    /// neither number nor controllers in version 2.
    fn group<'g>(&self, line: &'g str) -> Option<&'g Path> {
        let mut fields = line.splitn(3, ':').skip(1);
        let controllers = fields.next()?;
        let path = fields.next()?;
        let is_here = if self.is_v2 {
            controllers.is_empty()
        } else {
            controllers.split(',').any(|name| name == "memory")
        };
        is_here.then_some(Path::new(path))
    }

    fn limit(&self, group: &Path, read: Read<'_>) -> Option<u64> {
        let file = if self.is_v2 {
            "memory.max"
        } else {
            "memory.limit_in_bytes"
        };
        // A group outside of what is shown is shown by its nearest relative, the mount itself.
        let below = group
            .strip_prefix(&self.root)
            .unwrap_or_else(|_| Path::new(""));
        // Version 2 says "max" for none, version 1 a number beyond any memory.
        let limits = below.ancestors().filter_map(|inner| {
            read(&self.point.join(inner).join(file))?
                .trim()
                .parse()
                .ok()
        });
        limits.min()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    const V1: &str = "36 32 0:33 / /sys/fs/cgroup/memory rw,relatime - cgroup cgroup rw,memory";
    const V2: &str = "42 32 0:39 / /sys/fs/cgroup rw,relatime shared:4 - cgroup2 cgroup2 rw";
    const NONE_V1: &str = "9223372036854771712";

    fn limit_with_files(groups: &str, mounts: &[&str], files: &[(&str, &str)]) -> Option<u64> {
        let mut all: BTreeMap<PathBuf, String> = files
            .iter()
            .map(|(path, text)| (Path::new("/sys/fs/cgroup").join(path), format!("{text}\n")))
            .collect();
        all.insert("/proc/self/cgroup".into(), groups.to_owned());
        all.insert("/proc/self/mountinfo".into(), mounts.join("\n"));
        cgroup_limit(&|path| all.get(path).cloned())
    }

    /// Request buffers took an eighth of the machine's memory in a container that had less than
    /// that.
    #[test]
    fn the_lowest_limit_on_the_way_up_counts() {
        let files = [
            ("a/b/memory.max", "max"),
            ("a/memory.max", "268435456"),
            ("memory.max", "536870912"),
        ];
        assert_eq!(limit_with_files("0::/a/b", &[V2], &files), Some(256 << 20));
        assert_eq!(limit_with_files("0::/a/b", &[V2], &files[..1]), None);
        let files = [
            ("memory/a/b/memory.limit_in_bytes", "1000"),
            ("memory/a/memory.limit_in_bytes", NONE_V1),
        ];
        let groups = "4:cpu,memory:/a/b\n2:cpuacct:/\n0::/";
        assert_eq!(limit_with_files(groups, &[V1], &files), Some(1000));
    }

    /// With version 1 for memory and version 2 for the rest.
    #[test]
    fn both_versions_at_once() {
        let v2 = V2.replace("/sys/fs/cgroup", "/sys/fs/cgroup/unified");
        let files = [
            ("memory/a/memory.limit_in_bytes", "1000"),
            ("unified/memory.max", "max"),
        ];
        let groups = "4:memory:/a\n0::/";
        assert_eq!(limit_with_files(groups, &[V1, &v2], &files), Some(1000));
    }

    /// The path is the machine's, what is mounted is the container's.
    #[test]
    fn a_container_that_sees_its_own_group_only() {
        let mount = V1.replace(" / ", " /docker/4a ");
        let files = [("memory/memory.limit_in_bytes", "1000")];
        assert_eq!(
            limit_with_files("4:memory:/docker/4a", &[&mount], &files),
            Some(1000)
        );
        assert_eq!(
            limit_with_files("4:memory:/", &[&mount], &files),
            Some(1000)
        );
        let below = [("memory/x/memory.limit_in_bytes", "500"), files[0]];
        assert_eq!(
            limit_with_files("4:memory:/docker/4a/x", &[&mount], &below),
            Some(500)
        );
    }

    #[test]
    fn without_groups_there_is_no_limit() {
        assert_eq!(limit_with_files("", &[], &[]), None);
        assert_eq!(cgroup_limit(&|_| None), None);
        assert!((1 << 20..1 << 50).contains(&usable_bytes()));
    }
}
