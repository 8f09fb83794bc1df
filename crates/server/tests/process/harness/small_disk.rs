//! A small tmpfs with a ballast file. Only root can mount it.

use rustix::fs::{FallocateFlags, fallocate, statvfs};
use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::process::Command;

/// A mounted tmpfs. It is unmounted on drop.
pub struct SmallDisk {
    path: PathBuf,
}

impl SmallDisk {
    /// Mounts `mebibytes` at `path`.
    ///
    /// # Errors
    /// The output of `mount`, if this user may not mount.
    pub fn mount(path: &Path, mebibytes: u32) -> Result<Self, String> {
        fs::create_dir(path).expect("the folder can be written");
        let size = format!("size={mebibytes}m");
        let mounted = Command::new("mount").args(["-t", "tmpfs", "-o", &size, "tmpfs"]).arg(path).output();
        match mounted {
            Ok(output) if output.status.success() => Ok(SmallDisk { path: path.to_owned() }),
            Ok(output) => Err(String::from_utf8_lossy(&output.stderr).trim().to_owned()),
            Err(error) => Err(error.to_string()),
        }
    }

    /// The mount point.
    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn free_bytes(&self) -> u64 {
        let stat = statvfs(&self.path).expect("it is mounted");
        stat.f_bavail * stat.f_frsize
    }

    /// Fills all but `bytes` with a file that [`SmallDisk::drop_ballast`] removes.
    pub fn leave(&self, bytes: u64) {
        let ballast = File::create(self.ballast()).expect("the disk takes a file");
        let taken = self.free_bytes().saturating_sub(bytes);
        fallocate(&ballast, FallocateFlags::empty(), 0, taken).expect("so much is free");
    }

    /// Fills the disk completely, even while others write to it.
    pub fn fill(&self) {
        let mut ballast = File::create(self.ballast()).expect("the disk takes a file");
        let full = loop {
            if let Err(error) = ballast.write_all(&[0; 64 << 10]) {
                break error;
            }
        };
        assert_eq!(full.kind(), ErrorKind::StorageFull, "{full}");
    }

    /// Frees the ballast's space.
    pub fn drop_ballast(&self) {
        fs::remove_file(self.ballast()).expect("the ballast is there");
    }

    fn ballast(&self) -> PathBuf {
        self.path.join("ballast")
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Unmount lazily, because a killed node may take a moment to close its files.
        let unmounted = Command::new("umount").arg("--lazy").arg(&self.path).status();
        if !unmounted.is_ok_and(|status| status.success()) {
            super::settings::report(&format!("{} stays mounted", self.path.display()));
        }
    }
}
