//! The file system interface of the log, with explicit durability.
//!
//! It is synchronous because its callers have dedicated threads. It does not cache, retry or hide errors. [`StdFs`] is
//! the real implementation, and simulations inject their own.

use std::fmt;
use std::fs::{DirBuilder, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileExt};
use std::path::Path;
use std::sync::Arc;

use rustix::fs::FallocateFlags;

/// A file with positional reads and writes, shared by readers and one writer.
pub trait File: Send + Sync + fmt::Debug {
    /// Fills `buffer` from `position`.
    ///
    /// # Errors
    /// `UnexpectedEof` if the file ends first, or any other I/O error.
    fn read_at(&self, position: u64, buffer: &mut [u8]) -> io::Result<()>;

    /// Writes all of `bytes` at `position`. Nothing is durable before [`File::sync_data`].
    ///
    /// If the address, position and length are multiples of [`DIRECT_ALIGN`], the write bypasses the page cache where
    /// the file system supports it.
    ///
    /// # Errors
    /// Any I/O error, after which any part of `bytes` may be on disk. `StorageFull` cannot occur inside an allocated
    /// range, except on copy-on-write file systems such as btrfs and ZFS. Source: fallocate(2).
    fn write_at(&self, position: u64, bytes: &[u8]) -> io::Result<()>;

    /// Makes all earlier writes durable (fdatasync).
    ///
    /// # Errors
    /// After an error, the state of every write since the last successful sync is unknown. A successful retry means
    /// nothing, because the kernel may have dropped the dirty pages.
    fn sync_data(&self) -> io::Result<()>;

    /// Extends the file to `bytes` and allocates the space. New bytes read as zero. Durable after [`File::sync_data`].
    /// Writes zeros if the file system cannot allocate.
    ///
    /// # Errors
    /// `StorageFull` if the disk is full, or any other I/O error.
    fn allocate(&self, bytes: u64) -> io::Result<()>;

    /// Truncates or extends the file to `bytes`.
    ///
    /// # Errors
    /// Any I/O error.
    fn set_len(&self, bytes: u64) -> io::Result<()>;

    /// The length in bytes.
    ///
    /// # Errors
    /// Any I/O error.
    fn byte_len(&self) -> io::Result<u64>;
}

/// A file system. Directory entries are durable after [`Fs::sync_dir`].
pub trait Fs: Send + Sync + 'static {
    /// Creates an empty file for reading and writing.
    ///
    /// # Errors
    /// `AlreadyExists` if the path exists, or any other I/O error.
    fn create(&self, path: &Path) -> io::Result<Arc<dyn File>>;

    /// Opens an existing file for reading and writing.
    ///
    /// # Errors
    /// `NotFound` if it does not exist, or any other I/O error.
    fn open(&self, path: &Path) -> io::Result<Arc<dyn File>>;

    /// Renames a file, replacing any file at `to`. Reopen it afterwards, because older handles may not follow.
    ///
    /// # Errors
    /// Any I/O error.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Removes a file.
    ///
    /// # Errors
    /// Any I/O error.
    fn remove_file(&self, path: &Path) -> io::Result<()>;

    /// Creates a directory and its missing parents. They are private to this user because they hold records.
    ///
    /// # Errors
    /// Any I/O error.
    fn create_dir_all(&self, dir: &Path) -> io::Result<()>;

    /// The sorted names in a directory, except those that are not UTF-8.
    ///
    /// # Errors
    /// Any I/O error.
    fn list(&self, dir: &Path) -> io::Result<Vec<String>>;

    /// Makes all earlier creations, renames and removals in `dir` durable.
    ///
    /// # Errors
    /// As with [`File::sync_data`], their state is unknown after an error.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;

    /// The bytes available to an unprivileged process on the disk that holds `dir`.
    ///
    /// # Errors
    /// Any I/O error.
    fn available_bytes(&self, dir: &Path) -> io::Result<u64>;
}

/// The alignment for direct I/O. No common disk has larger logical blocks. Source: open(2), O_DIRECT.
pub const DIRECT_ALIGN: usize = 4096;

/// Whether the error means that the disk is full or the user's quota is exceeded.
#[must_use]
pub fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// The operating system's file system.
#[derive(Debug, Clone, Copy, Default)]
pub struct StdFs;

impl Fs for StdFs {
    fn create(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        StdFile::open(OpenOptions::new().read(true).write(true).create_new(true), path)
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        StdFile::open(OpenOptions::new().read(true).write(true), path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        std::fs::rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        std::fs::remove_file(path)
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(0o700).create(dir)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in std::fs::read_dir(dir)? {
            if let Ok(name) = entry?.file_name().into_string() {
                names.push(name);
            }
        }
        names.sort();
        Ok(names)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        crate::durable::sync_dir(dir)
    }

    fn available_bytes(&self, dir: &Path) -> io::Result<u64> {
        let stat = rustix::fs::statvfs(dir)?;
        Ok(stat.f_bavail.saturating_mul(stat.f_frsize))
    }
}

/// Two handles to one file. The kernel keeps them coherent, and a sync of either covers both.
#[derive(Debug)]
struct StdFile {
    cached: std::fs::File,
    /// The O_DIRECT handle. `None` if the file system does not support it.
    direct: Option<std::fs::File>,
}

impl StdFile {
    fn open(how: &OpenOptions, path: &Path) -> io::Result<Arc<dyn File>> {
        let cached = how.open(path)?;
        Ok(Arc::new(StdFile { cached, direct: open_direct(path) }))
    }
}

impl StdFile {
    /// Appends zeros until the file is `bytes` long.
    fn fill(&self, bytes: u64) -> io::Result<()> {
        let zeros = vec![0; 1 << 20];
        let mut at = self.byte_len()?;
        while at < bytes {
            let piece = (bytes - at).min(zeros.len() as u64);
            self.cached.write_all_at(&zeros[..piece as usize], at)?;
            at += piece;
        }
        Ok(())
    }
}

#[cfg(target_os = "linux")]
fn open_direct(path: &Path) -> Option<std::fs::File> {
    use std::os::unix::fs::OpenOptionsExt;
    let flags = rustix::fs::OFlags::DIRECT.bits().cast_signed();
    OpenOptions::new().write(true).custom_flags(flags).open(path).ok()
}

/// macOS has no O_DIRECT.
#[cfg(not(target_os = "linux"))]
fn open_direct(_path: &Path) -> Option<std::fs::File> {
    None
}

fn is_aligned(position: u64, bytes: &[u8]) -> bool {
    position.is_multiple_of(DIRECT_ALIGN as u64)
        && bytes.len().is_multiple_of(DIRECT_ALIGN)
        && bytes.as_ptr().addr().is_multiple_of(DIRECT_ALIGN)
}

impl File for StdFile {
    fn read_at(&self, position: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.cached.read_exact_at(buffer, position)
    }

    fn write_at(&self, position: u64, bytes: &[u8]) -> io::Result<()> {
        if let Some(direct) = self.direct.as_ref().filter(|_| is_aligned(position, bytes)) {
            match direct.write_all_at(bytes, position) {
                // The file system needs a larger alignment. Nothing was written.
                Err(error) if error.kind() == io::ErrorKind::InvalidInput => {}
                written => return written,
            }
        }
        self.cached.write_all_at(bytes, position)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.cached.sync_data()
    }

    fn allocate(&self, bytes: u64) -> io::Result<()> {
        match rustix::fs::fallocate(&self.cached, FallocateFlags::empty(), 0, bytes) {
            Ok(()) => Ok(()),
            // Some network file systems cannot allocate, but writing zeros reserves the space too.
            Err(rustix::io::Errno::OPNOTSUPP) => self.fill(bytes),
            Err(errno) => Err(errno.into()),
        }
    }

    fn set_len(&self, bytes: u64) -> io::Result<()> {
        self.cached.set_len(bytes)
    }

    fn byte_len(&self) -> io::Result<u64> {
        Ok(self.cached.metadata()?.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::Permissions;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn a_new_file_reads_back_what_was_written_under_its_new_name() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let (first, second) = (dir.path().join("a"), dir.path().join("b"));
        let file = StdFs.create(&first).expect("create");
        file.allocate(8192).expect("allocate");
        file.write_at(4096, b"water").expect("write");
        file.sync_data().expect("sync");
        StdFs.rename(&first, &second).expect("rename");
        StdFs.sync_dir(dir.path()).expect("sync directory");

        let file = StdFs.open(&second).expect("open");
        let mut read = [1u8; 6];
        file.read_at(4096, &mut read).expect("read");
        assert_eq!(&read, b"water\0");
        assert_eq!(file.byte_len().expect("length"), 8192);
        assert_eq!(StdFs.list(dir.path()).expect("list"), vec!["b".to_owned()]);
        assert!(StdFs.available_bytes(dir.path()).expect("space") > 0);
    }

    #[test]
    fn aligned_and_unaligned_writes_of_one_file_read_back_as_written() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let path = dir.path().join("a");
        let file = StdFs.create(&path).expect("create");
        file.allocate(4 * DIRECT_ALIGN as u64).expect("allocate");
        let memory = vec![7u8; 3 * DIRECT_ALIGN];
        let aligned = memory.as_ptr().align_offset(DIRECT_ALIGN);
        file.write_at(0, &memory[..2 * DIRECT_ALIGN - 1]).expect("unaligned");
        file.write_at(DIRECT_ALIGN as u64, &memory[aligned..aligned + DIRECT_ALIGN]).expect("aligned");
        file.write_at(2 * DIRECT_ALIGN as u64, &memory[..1]).expect("unaligned");
        file.sync_data().expect("sync");

        let file = StdFs.open(&path).expect("open");
        let mut read = vec![1u8; 2 * DIRECT_ALIGN + 2];
        file.read_at(0, &mut read).expect("read");
        assert!(read[..=2 * DIRECT_ALIGN].iter().all(|byte| *byte == 7));
        assert_eq!(read[2 * DIRECT_ALIGN + 1], 0);
    }

    #[test]
    fn the_fallback_for_allocation_appends_zeros_and_keeps_existing_bytes() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let path = dir.path().join("a");
        let cached = std::fs::File::options().read(true).write(true).create_new(true).open(&path).expect("create");
        let file = StdFile { cached, direct: None };
        file.write_at(0, b"water").expect("write");
        file.fill((2 << 20) + 3).expect("fill");
        assert_eq!(file.byte_len().expect("length"), (2 << 20) + 3);
        let mut read = [1u8; 6];
        file.read_at(0, &mut read).expect("read");
        assert_eq!(&read, b"water\0");
        file.fill(1).expect("fill");
        assert_eq!(file.byte_len().expect("length"), (2 << 20) + 3, "filling never truncates");
    }

    #[test]
    fn a_read_beyond_the_end_is_an_error_not_a_short_read() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let file = StdFs.create(&dir.path().join("a")).expect("create");
        file.set_len(10).expect("set length");
        let error = file.read_at(8, &mut [0u8; 4]).expect_err("only two bytes are left");
        assert_eq!(error.kind(), io::ErrorKind::UnexpectedEof);
    }

    #[test]
    fn a_new_directory_is_private_regardless_of_its_parent() {
        let dir = tempfile::tempdir().expect("temporary directory");
        std::fs::set_permissions(dir.path(), Permissions::from_mode(0o755)).expect("the test owns it");
        let log = dir.path().join("log");
        StdFs.create_dir_all(&log).expect("created");
        StdFs.create_dir_all(&log).expect("it exists");
        let mode = std::fs::metadata(&log).expect("it exists").permissions().mode();
        assert_eq!(mode & 0o777, 0o700);
    }

    #[test]
    fn creating_an_existing_file_fails() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let path = dir.path().join("a");
        StdFs.create(&path).expect("create");
        assert_eq!(StdFs.create(&path).expect_err("taken").kind(), io::ErrorKind::AlreadyExists);
    }
}
