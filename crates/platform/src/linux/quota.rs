//! The quotas that `statvfs` does not show.
//!
//! The quotas of users and groups stay unread. They need `quotactl`, and the usual filter of system
//! calls for a service ends a process that calls it.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{major, minor, statfs};
use rustix::ioctl::{Opcode, Updater, ioctl, opcode};

use super::files::BTRFS_MAGIC;

/// `struct btrfs_ioctl_ino_lookup_args` and `struct btrfs_ioctl_fs_info_args`, as words.
type Lookup = [u64; 512];
type FileSystem = [u64; 128];

const BTRFS_IOC_INO_LOOKUP: Opcode = opcode::read_write::<Lookup>(0x94, 18);
const BTRFS_IOC_FS_INFO: Opcode = opcode::read::<FileSystem>(0x94, 31);

/// The inode of a subvolume's root. Only a lookup of this inode needs no privilege.
const ROOT_INODE: u64 = 256;

const NFS_MAGIC: u32 = 0x6969;

/// Returns true if a directory may be under a quota that neither `statvfs` nor [`quota_free_bytes`] shows.
pub fn may_hide_quota(directory: &Path) -> bool {
    let has_quota = || match statfs(directory).ok()?.f_type as u32 {
        NFS_MAGIC => Some(true),
        // A parent group may have a limit too.
        BTRFS_MAGIC => Some(quota_group(&File::open(directory).ok()?)?.exists()),
        _ => {
            let device = fs::metadata(directory).ok()?.dev();
            let device = format!("{}:{}", major(device), minor(device));
            let mounts = fs::read_to_string("/proc/self/mountinfo").ok()?;
            Some(is_mounted_with_quota(&mounts, &device))
        }
    };
    has_quota().unwrap_or(false)
}

/// Returns true if a device is mounted with quotas of users or groups. `statvfs` shows those of projects.
fn is_mounted_with_quota(mounts: &str, device: &str) -> bool {
    let own = (mounts.lines()).filter(|line| line.split(' ').nth(2) == Some(device));
    own.flat_map(|line| line.rsplit(' ').take(1))
        .flat_map(|options| options.split(','))
        .flat_map(|option| option.split('=').take(1))
        .any(|name| ["usrquota", "grpquota", "usrjquota", "grpjquota"].contains(&name))
}

/// Returns the bytes that the quota of a Btrfs subvolume leaves in a directory, or `None` if no quota can be read.
pub fn quota_free_bytes(directory: &Path) -> Option<u64> {
    if statfs(directory).ok()?.f_type as u32 != BTRFS_MAGIC {
        return None;
    }
    let group = quota_group(&File::open(directory).ok()?)?;
    let read = |name: &str| -> Option<u64> {
        let text = fs::read_to_string(group.join(name)).ok()?;
        text.trim().parse().ok()
    };
    let free_bytes = [
        ("max_referenced", "referenced"),
        ("max_exclusive", "exclusive"),
    ]
    .into_iter()
    .filter_map(|(limit, used)| {
        let limit_bytes = read(limit).filter(|bytes| *bytes > 0)?;
        Some(limit_bytes.saturating_sub(read(used)?))
    })
    .min()?;
    // Writes count as reserved until the file system's next commit.
    let reserved = ["rsv_data", "rsv_meta_pertrans", "rsv_meta_prealloc"];
    Some(free_bytes.saturating_sub(reserved.into_iter().filter_map(read).sum()))
}

/// Returns the folder in which Linux 5.9 and later describe the quota of a directory's subvolume.
fn quota_group(directory: &File) -> Option<PathBuf> {
    let (mut lookup, mut system): (Lookup, FileSystem) = ([0; _], [0; _]);
    lookup[1] = ROOT_INODE;
    // SAFETY: The directory is on Btrfs, where each of these calls takes a structure of that size.
    // Every bit pattern is valid in it.
    unsafe {
        ioctl(
            directory,
            Updater::<BTRFS_IOC_INO_LOOKUP, _>::new(&mut lookup),
        )
        .ok()?;
        ioctl(directory, Updater::<BTRFS_IOC_FS_INFO, _>::new(&mut system)).ok()?;
    }
    let id = system[2..4].iter().flat_map(|word| word.to_ne_bytes());
    let mut id = String::from_iter(id.map(|byte| format!("{byte:02x}")));
    for position in [20, 16, 12, 8] {
        id.insert(position, '-');
    }
    Some(format!("/sys/fs/btrfs/{id}/qgroups/0_{}", lookup[0]).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_quotas_of_users_and_groups_count_as_hidden() {
        let mounts = "30 1 8:1 / /usrquota rw - xfs /dev/sda1 rw,inode64,noquota\n\
            31 1 8:2 / /a rw shared:1 - xfs /dev/sda2 rw,prjquota\n\
            32 1 8:3 / /b rw - xfs /dev/sda3 rw,inode64,usrquota\n\
            33 1 8:4 / /c rw - ext4 /dev/sda4 rw,jqfmt=vfsv1,grpjquota=aquota.group\n";
        let found = ["8:1", "8:2", "8:3", "8:4"].map(|it| is_mounted_with_quota(mounts, it));
        assert_eq!(found, [false, false, true, true]);
    }
}
