//! An open plain or gzip file, and the values that identify a file.

use flate2::read::MultiGzDecoder;
use serde::{Deserialize, Serialize};
use std::fs::{File, Metadata};
use std::io::{self, Read, Seek};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

/// The number of bytes that a fingerprint covers at most.
pub(crate) const FINGERPRINT_BYTES: usize = 1024;

/// The identity of a file in the file system. A new file can reuse the inode of a deleted one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct FileId {
    pub device: u64,
    pub inode: u64,
    /// The creation time in nanoseconds, if the file system records it.
    #[serde(default)]
    pub born: Option<i64>,
}

impl FileId {
    pub fn of(metadata: &Metadata) -> Self {
        let born = metadata.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        let born = born.and_then(|born| i64::try_from(born.as_nanos()).ok()).filter(|born| *born > 0);
        FileId { device: metadata.dev(), inode: metadata.ino(), born }
    }

    /// Whether a stored identity names the same file as `current`. Device numbers can change at a reboot.
    pub fn persists_as(self, current: FileId) -> bool {
        self.inode == current.inode && self.born.zip(current.born).is_none_or(|(stored, current)| stored == current)
    }
}

/// The metadata that a write changes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Stamp {
    pub size: u64,
    /// In nanoseconds.
    pub modified: i64,
}

impl Stamp {
    pub fn of(metadata: &Metadata) -> Self {
        let modified = metadata.mtime().saturating_mul(1_000_000_000).saturating_add(metadata.mtime_nsec());
        Stamp { size: metadata.len(), modified }
    }
}

/// The length and checksum of a range of a file's content.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Fingerprint {
    pub len: usize,
    crc32c: u32,
}

impl Fingerprint {
    /// The fingerprint of the last [`FINGERPRINT_BYTES`] of `bytes`.
    pub fn of(bytes: &[u8]) -> Self {
        let bytes = &bytes[bytes.len().saturating_sub(FINGERPRINT_BYTES)..];
        Fingerprint { len: bytes.len(), crc32c: crc_fast::crc32_iscsi(bytes) }
    }

    /// Whether `bytes` starts with the range that this fingerprint was taken from.
    pub fn starts(self, bytes: &[u8]) -> bool {
        bytes.get(..self.len).is_some_and(|start| Fingerprint::of(start) == self)
    }
}

/// An open file. Offsets refer to the uncompressed content.
pub(crate) struct Content {
    file: Arc<File>,
    compressed: bool,
    start: Vec<u8>,
    inflater: Option<Box<Inflater>>,
}

impl Content {
    /// Opens the file at `path`. Fails with `NotFound` if the path now names a file other than `id`.
    pub fn open(path: &Path, id: FileId) -> io::Result<Self> {
        let file = File::open(path)?;
        if FileId::of(&file.metadata()?) != id {
            return Err(io::ErrorKind::NotFound.into());
        }
        let compressed = path.extension().is_some_and(|extension| extension == "gz");
        Ok(Content { file: Arc::new(file), compressed, start: Vec::new(), inflater: None })
    }

    pub fn is_compressed(&self) -> bool {
        self.compressed
    }

    pub fn stamp(&self) -> io::Result<Stamp> {
        Ok(Stamp::of(&self.file.metadata()?))
    }

    /// Reads `len` bytes, or fewer at the end. A gzip file is cheap to read only at ascending offsets.
    pub fn read(&mut self, offset: u64, len: usize) -> io::Result<Vec<u8>> {
        if self.compressed { Ok(self.inflater_at(offset)?.read(offset, len)) } else { self.read_raw(offset, len) }
    }

    /// The first four bytes, which show the encoding. They are kept, so that a gzip file need not be rewound.
    pub fn start(&mut self) -> io::Result<&[u8]> {
        if self.start.len() < 4 {
            self.start = self.read(0, 4)?;
        }
        Ok(&self.start)
    }

    /// The first [`FINGERPRINT_BYTES`].
    pub fn head(&mut self) -> io::Result<Vec<u8>> {
        self.read(0, FINGERPRINT_BYTES)
    }

    /// The [`FINGERPRINT_BYTES`] before `offset`. `None` if the content ends before `offset`.
    pub fn before(&mut self, offset: u64) -> io::Result<Option<Vec<u8>>> {
        let len = offset.min(FINGERPRINT_BYTES as u64);
        Ok(Some(self.read(offset - len, len as usize)?).filter(|bytes| bytes.len() as u64 == len))
    }

    /// The size of the content.
    pub fn size(&mut self) -> io::Result<u64> {
        if !self.compressed {
            return Ok(self.stamp()?.size);
        }
        let inflater = self.inflater_at(u64::MAX)?;
        inflater.read(u64::MAX, 0);
        Ok(inflater.start)
    }

    /// For a gzip file, the fingerprint of its last raw bytes. They include a checksum of the whole content.
    pub fn gzip_trailer(&self) -> io::Result<Option<Fingerprint>> {
        if !self.compressed {
            return Ok(None);
        }
        let start = self.stamp()?.size.saturating_sub(FINGERPRINT_BYTES as u64);
        Ok(Some(Fingerprint::of(&self.read_raw(start, FINGERPRINT_BYTES)?)))
    }

    /// The error that ended decompression early, if any.
    pub fn corruption(&self) -> Option<&io::Error> {
        self.inflater.as_ref()?.error.as_ref()
    }

    /// Frees the decompression buffers.
    pub fn release(&mut self) {
        self.inflater = None;
    }

    fn read_raw(&self, offset: u64, len: usize) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; len];
        let mut filled = 0;
        while filled < len {
            match self.file.read_at(&mut bytes[filled..], offset + filled as u64) {
                Ok(0) => break,
                Ok(count) => filled += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        bytes.truncate(filled);
        Ok(bytes)
    }

    fn inflater_at(&mut self, offset: u64) -> io::Result<&mut Inflater> {
        let inflater = match self.inflater.take().filter(|inflater| inflater.start <= offset) {
            Some(inflater) => inflater,
            None => {
                let mut file = Arc::clone(&self.file);
                file.rewind()?;
                Box::new(Inflater { decoder: MultiGzDecoder::new(file), start: 0, window: Vec::new(), error: None })
            }
        };
        Ok(self.inflater.insert(inflater))
    }
}

/// A gzip decoder that keeps the range it returned last, because the next read overlaps it.
struct Inflater {
    decoder: MultiGzDecoder<Arc<File>>,
    /// The offset of `window`.
    start: u64,
    window: Vec<u8>,
    error: Option<io::Error>,
}

impl Inflater {
    const SKIP_BYTES: usize = 32 * 1024;

    fn read(&mut self, offset: u64, len: usize) -> Vec<u8> {
        while self.start < offset {
            self.fill(Self::SKIP_BYTES);
            if self.window.is_empty() {
                return Vec::new();
            }
            let skipped = (offset - self.start).min(self.window.len() as u64);
            self.window.drain(..skipped as usize);
            self.start += skipped;
        }
        self.fill(len);
        self.window[..len.min(self.window.len())].to_vec()
    }

    fn fill(&mut self, len: usize) {
        if self.error.is_none() {
            let missing = len.saturating_sub(self.window.len()) as u64;
            self.error = (&mut self.decoder).take(missing).read_to_end(&mut self.window).err();
        }
    }
}
