//! Tells an archive's directory whose file system is absent from one that is merely empty.

use std::fs;
use std::path::{Path, PathBuf};

/// Returns the reason why a directory does not show its contents, if the machine knows of one.
pub(super) fn absence(directory: &Path) -> Option<String> {
    let directory = std::path::absolute(directory).ok()?;
    if let Some(link) = (directory.ancestors()).find(|it| it.is_symlink() && !it.exists()) {
        return Some(format!("the link {} leads nowhere", link.display()));
    }
    let [planned, mounted] = ["/etc/fstab", "/proc/self/mounts"].map(fs::read_to_string);
    let point = unmounted(&resolved(&directory), &planned.ok()?, &mounted.ok()?)?;
    Some(format!(
        "/etc/fstab lists {}, which is not mounted",
        point.display()
    ))
}

/// Returns a mount point above a directory that only the first table has.
fn unmounted(directory: &Path, planned: &str, mounted: &str) -> Option<PathBuf> {
    // The root is always there, also if the kernel lists it under another name.
    let above = points(planned).filter(|it| it.is_absolute() && it.parent().is_some());
    (above.map(|it| resolved(&it)))
        .find(|point| directory.starts_with(point) && !points(mounted).any(|it| it == *point))
}

/// Returns the mount points of a table in the format of fstab(5).
fn points(table: &str) -> impl Iterator<Item = PathBuf> {
    let lines = table.lines().filter(|it| !it.trim_start().starts_with('#'));
    let fields = lines.filter_map(|it| it.split_whitespace().nth(1));
    fields.map(|it| it.replace("\\040", " ").into())
}

/// Follows the links in the part of a path that exists.
fn resolved(path: &Path) -> PathBuf {
    let real = |part: &Path| {
        Some(
            part.canonicalize()
                .ok()?
                .join(path.strip_prefix(part).ok()?),
        )
    };
    path.ancestors()
        .find_map(real)
        .unwrap_or_else(|| path.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_planned_mount_above_the_directory_can_be_absent() {
        let planned = "UUID=1 / ext4 defaults 0 1\n# old /nas nfs\nserver:/a /nas/my\\040share/ nfs nofail\n\
                       /swap none swap sw\n";
        let mounted = "server:/a /nas/my\\040share nfs rw 0 0\n";
        let absent = |directory, mounted| unmounted(Path::new(directory), planned, mounted);
        let share = Some(PathBuf::from("/nas/my share"));
        assert_eq!(absent("/nas/my share/orders", ""), share);
        assert_eq!(absent("/nas/my share/orders", mounted), None);
        assert_eq!(absent("/nas/my shares", ""), None);
    }
}
