//! Compares `/etc/fstab` with the mounted file systems. A system without that file or without
//! `/proc` reports no missing mount.

use std::path::{Component, Path, PathBuf};
use std::{fs, io};

use crate::mount_table::{self, Mount, unescape};

/// The mount point that should hold `dir`, if `/etc/fstab` lists it for the boot and it is not
/// mounted. The directory need not exist.
pub fn missing_mount_point(dir: &Path) -> Option<PathBuf> {
    let fstab = read_table("/etc/fstab")?;
    let mounted = mounted_points(&read_table(mount_table::PATH)?);
    // A path with a broken link is compared as it is written.
    let real = |path: &Path| resolve(path).unwrap_or_else(|_| path.to_owned());
    // Do not resolve a point that is mounted, because an unrelated network share could hang.
    let listed: Vec<_> = points_for_boot(&fstab)
        .filter(|point| !mounted.contains(point))
        .map(|point| real(&point))
        .collect();
    missing_mount(&real(dir), &listed, &mounted).map(Path::to_owned)
}

/// The absolute path without symbolic links, of a directory that need not exist.
pub fn resolve(path: &Path) -> io::Result<PathBuf> {
    let mut resolved = PathBuf::new();
    for part in std::path::absolute(path)?.components() {
        if part == Component::ParentDir {
            resolved.pop();
        } else {
            resolved.push(part);
        }
        if resolved.is_symlink() {
            resolved = resolved.canonicalize()?;
        }
    }
    Ok(resolved)
}

fn read_table(path: &str) -> Option<String> {
    match fs::read(path) {
        Ok(bytes) => Some(String::from_utf8_lossy(&bytes).into_owned()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Err(error) => {
            tracing::warn!(%error, "cannot read {path}, so the node does not check that its disks are mounted");
            None
        }
    }
}

/// The listed point that should hold `dir`, unless a file system is mounted there or nearer to
/// `dir`. The root never counts as missing, although the mount table of a chroot lacks it.
fn missing_mount<'a>(dir: &'a Path, listed: &[PathBuf], mounted: &[PathBuf]) -> Option<&'a Path> {
    dir.ancestors()
        .take_while(|path| path.parent().is_some() && !mounted.iter().any(|it| it == path))
        .find(|path| listed.iter().any(|it| it == path))
}

/// The mount points that the system mounts by itself, from the lines `source point type options`
/// of fstab(5).
fn points_for_boot(fstab: &str) -> impl Iterator<Item = PathBuf> {
    fstab.lines().filter_map(|line| {
        let mut fields = line.split_ascii_whitespace();
        let source = unescape(fields.next().filter(|it| !it.starts_with('#'))?);
        let point = unescape(fields.next()?);
        let is_file_system = !matches!(fields.next()?, "swap" | "ignore");
        let mut options = fields.next().unwrap_or_default().split(',');
        let is_automatic = options.clone().any(|it| it == "x-systemd.automount")
            || options.rfind(|it| matches!(*it, "auto" | "noauto")) != Some("noauto");
        // A directory that is bound onto itself has the same contents without that mount.
        (is_file_system && is_automatic && point.is_absolute() && source != point).then_some(point)
    })
}

/// Whether a mount only shows the directory that it covers. systemd makes such a mount for each of
/// a service's `ReadWritePaths`, whether or not the disk is there. A btrfs subvolume that is nested
/// at its own mount point has the same paths, but it is a real mount.
fn is_bound_onto_itself(mount: &Mount<'_>, all: &[Mount<'_>]) -> bool {
    all.iter().any(|parent| {
        parent.id == mount.parent
            && parent.device == mount.device
            && subvolume(parent) == subvolume(mount)
            && mount
                .point
                .strip_prefix(&parent.point)
                .is_ok_and(|below| parent.root.join(below) == mount.root)
    })
}

/// The id of a btrfs subvolume. The option `subvol` would not do, because older kernels give the
/// path of a bind mount there.
fn subvolume<'a>(mount: &Mount<'a>) -> Option<&'a str> {
    mount.options().find_map(|it| it.strip_prefix("subvolid="))
}

fn mounted_points(mountinfo: &str) -> Vec<PathBuf> {
    let all: Vec<_> = mount_table::parse(mountinfo).collect();
    let real = all.iter().filter(|it| !is_bound_onto_itself(it, &all));
    real.map(|it| it.point.clone()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROOT: &str = "20 1 8:1 /@ / rw - btrfs /dev/sda1 rw,subvolid=256,subvol=/@\n";

    fn missing(dir: &str, fstab: &str, mountinfo: &str) -> Option<String> {
        let listed: Vec<_> = points_for_boot(fstab).collect();
        let point = missing_mount(Path::new(dir), &listed, &mounted_points(mountinfo))?;
        Some(point.display().to_string())
    }

    #[test]
    fn only_a_line_for_the_boot_requires_a_mount() {
        for (fstab, is_required) in [
            ("/dev/sdb /mnt/d ext4 defaults 0 2\n", true),
            ("  UUID=1\t/mnt/d/  xfs\tnofail,noatime", true),
            ("/dev/sdb /mnt/d ext4", true),
            ("# disks\r\n\r\n/dev/sdb /mnt/d ext4 defaults\r\n", true),
            ("/dev/sdb /mnt/d ext4 defaults 0 2 # not noauto", true),
            ("/dev/sdb /mnt/d ext4 noauto,auto", true),
            ("/dev/sdb /mnt/d btrfs noautodefrag", true),
            ("host:/d /mnt/d nfs noauto,x-systemd.automount", true),
            ("/big/d /mnt/d none bind", true),
            ("/dev/sdb /mnt ext4 defaults", true),
            ("/dev/sdb /mnt/d/ottla ext4 defaults", true),
            ("/dev/sdb /mnt/d ext4 rw,noauto\r\n", false),
            ("#/dev/sdb /mnt/d ext4 defaults", false),
            ("  # /mnt/d was removed", false),
            ("/dev/sdb /mnt/d swap sw", false),
            ("/dev/sdb /mnt/d ignore defaults", false),
            ("/mnt/d /mnt/d none bind,noexec", false),
            ("/dev/sdb /mnt/d/ot ext4 defaults", false),
            ("/dev/sdb /mnt/d/ottla/inner ext4 defaults", false),
            ("/dev/sdb /mnt/d", false),
            ("", false),
        ] {
            let found = missing("/mnt/d/ottla", fstab, ROOT);
            assert_eq!(found.is_some(), is_required, "{fstab:?}");
        }
    }

    #[test]
    fn a_mount_at_the_point_or_nearer_to_the_directory_suffices() {
        let fstab = "/dev/sda1 / btrfs defaults\n/dev/sdb /mnt/d ext4 defaults";
        for (mounts, is_missing) in [
            ("", true),
            ("21 20 8:16 / /mnt rw - ext4 sdb rw", true),
            ("21 20 8:16 / /mnt/d rw shared:2 - ext4 sdb rw", false),
            ("21 20 0:40 / /mnt/d rw - autofs systemd-1 rw", false),
            // A subvolume or a bind mount of the root's device.
            (
                "21 20 8:1 /@data /mnt/d rw - btrfs sda1 subvolid=257",
                false,
            ),
            (
                "21 20 8:1 /@/big /mnt/d rw - btrfs sda1 subvolid=256",
                false,
            ),
            // A subvolume that is nested at its mount point, as on openSUSE.
            (
                "21 20 8:1 /@/mnt/d /mnt/d rw - btrfs sda1 rw,subvolid=257",
                false,
            ),
            // A container's volume.
            (
                "21 20 8:16 /mnt/d/ottla /mnt/d/ottla rw - ext4 sdb rw",
                false,
            ),
            // systemd's ReadWritePaths, without and with the disk.
            (
                "21 20 8:1 /@/mnt/d /mnt/d rw - btrfs sda1 subvolid=256,subvol=/@/mnt/d",
                true,
            ),
            (
                "21 20 8:1 /@/mnt/d/ottla /mnt/d/ottla rw - btrfs sda1 subvolid=256",
                true,
            ),
            (
                "21 20 8:16 / /mnt rw - ext4 sdb rw\n22 21 8:16 /d /mnt/d rw - ext4 sdb rw",
                true,
            ),
            (
                "21 20 8:16 / /mnt/d rw - ext4 sdb rw\n22 21 8:16 /ottla /mnt/d/ottla rw - ext4 sdb rw",
                false,
            ),
        ] {
            let found = missing("/mnt/d/ottla", fstab, &format!("{ROOT}{mounts}"));
            assert_eq!(found.as_deref(), is_missing.then_some("/mnt/d"), "{mounts}");
        }
        assert_eq!(missing("/var/lib/ottla", fstab, ""), None, "a chroot");
    }

    #[test]
    fn escapes_are_decoded_in_both_tables() {
        let point = "/mnt/big d\u{e4}ta\\x";
        let dir = format!("{point}/ottla");
        let fstab = r"LABEL=a\040b /mnt/big\040d\303\244ta\x ext4 defaults";
        assert_eq!(missing(&dir, fstab, ROOT).as_deref(), Some(point));
        let mount = "21 20 8:16 / /mnt/big\\040d\u{e4}ta\\134x rw - ext4 sdb rw";
        assert_eq!(missing(&dir, fstab, mount), None);
    }
}
