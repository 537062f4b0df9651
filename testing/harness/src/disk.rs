//! A disk that is small enough to be filled.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

/// A small temporary file system, unmounted on drop.
pub struct SmallDisk {
    pub path: PathBuf,
}

impl SmallDisk {
    pub fn mount(path: &Path, size: &str) -> Option<SmallDisk> {
        fs::create_dir_all(path).expect("a directory");
        let mounted = Command::new("mount")
            .args(["-t", "tmpfs", "-o", &format!("size={size}"), "quorate-test"])
            .arg(path)
            .output();
        let is_mounted = mounted.is_ok_and(|output| output.status.success());
        is_mounted.then(|| SmallDisk {
            path: path.to_owned(),
        })
    }

    /// Mounts a Btrfs image. Returns `None` without `mkfs.btrfs` or a kernel that mounts it.
    pub fn mount_btrfs(path: &Path) -> Option<SmallDisk> {
        let image = path.with_extension("image");
        fs::create_dir_all(path).expect("a directory");
        fs::File::create(&image)
            .and_then(|file| file.set_len(128 << 20))
            .expect("an image");
        let run = |command: &mut Command| command.output().ok().filter(|it| it.status.success());
        run(Command::new("mkfs.btrfs").arg(&image))?;
        run(Command::new("mount")
            .args(["-o", "loop"])
            .arg(&image)
            .arg(path))?;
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
