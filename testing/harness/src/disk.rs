//! A disk that is small enough to be filled.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use crate::{Need, lacks, output, skip};

/// A small temporary file system, unmounted on drop.
pub struct SmallDisk {
    pub path: PathBuf,
}

impl SmallDisk {
    /// Mounts a tmpfs. Records a skip and returns `None` if that is not allowed.
    pub fn mount(path: &Path, size: &str) -> Option<SmallDisk> {
        if lacks(Need::Root) {
            return None;
        }
        SmallDisk::mount_source(
            path,
            "tmpfs",
            &format!("size={size}"),
            Path::new("quorate-test"),
        )
    }

    /// Mounts a Btrfs image. Records a skip and returns `None` if this machine cannot.
    pub fn mount_btrfs(path: &Path) -> Option<SmallDisk> {
        SmallDisk::mount_image(path, "btrfs", 128 << 20)
    }

    /// Mounts a new file system of this kind. Records a skip and returns `None` if this machine cannot.
    pub fn mount_image(path: &Path, kind: &str, bytes: u64) -> Option<SmallDisk> {
        let mkfs = format!("mkfs.{kind}");
        if lacks(Need::Root) || lacks(Need::Program(&mkfs)) {
            return None;
        }
        let image = path.with_extension("image");
        fs::File::create(&image)
            .and_then(|file| file.set_len(bytes))
            .expect("an image");
        let made = output(Command::new(mkfs).arg(&image));
        assert_eq!(made.code, 0, "{}", made.stderr);
        SmallDisk::mount_source(path, kind, "loop", &image)
    }

    fn mount_source(path: &Path, kind: &str, options: &str, source: &Path) -> Option<SmallDisk> {
        fs::create_dir_all(path).expect("a directory");
        let mounted = Command::new("mount")
            .args(["-t", kind, "-o", options])
            .args([source, path])
            .output();
        if !mounted.is_ok_and(|output| output.status.success()) {
            skip(&format!("this machine does not mount {kind}"));
            return None;
        }
        Some(SmallDisk {
            path: path.to_owned(),
        })
    }

    /// Writes until the disk refuses, whatever it reports as free.
    pub fn fill_to_the_last_byte(&self) {
        let filler = fs::File::options()
            .append(true)
            .create(true)
            .open(self.path.join("filler"));
        let mut filler = filler.expect("a file");
        for bytes in [vec![1; 1 << 20], vec![1; 4096]] {
            while std::io::Write::write_all(&mut filler, &bytes).is_ok() {}
        }
    }

    /// Fills the disk except for `bytes_left`.
    pub fn fill(&self, bytes_left: u64) {
        let filler = fs::File::create(self.path.join("filler")).expect("a file");
        let free = rustix::fs::statvfs(&self.path).expect("the size of a file system");
        let free = free.f_bavail * free.f_frsize;
        rustix::fs::fallocate(
            &filler,
            rustix::fs::FallocateFlags::empty(),
            0,
            free.saturating_sub(bytes_left).max(1),
        )
        .expect("the space is there");
    }

    /// Also takes the space freed since the last fill. A node may use it first.
    pub fn fill_on(&self) {
        let path = self.path.join("filler");
        let mut options = fs::File::options();
        let filler = options.write(true).create(true).truncate(false).open(path);
        let filler = filler.expect("a file");
        let held = filler.metadata().expect("a size").len();
        let free = rustix::fs::statvfs(&self.path).expect("the size of a file system");
        let all = held + free.f_bavail * free.f_frsize;
        let _ = rustix::fs::fallocate(&filler, rustix::fs::FallocateFlags::empty(), 0, all);
    }

    pub fn free(&self) {
        fs::remove_file(self.path.join("filler")).expect("the file is there");
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Unmount lazily, because a failed test may have left a node running.
        let _ = Command::new("umount").arg("-l").arg(&self.path).output();
    }
}
