//! An on-disk copy of the state for other replicas to pull. All functions block.

use super::manifest::{Manifest, ManifestFile, PIECE_BYTES, SnapshotId, is_plain_name};
use super::message::Part;
use crate::error::MachineError;
use crate::machine::AppliedState;
use crate::machine::pages::{Pages, ReadPage};
use anabranch_types::{GroupId, ReplicaId};
use bytes::Bytes;
use parking_lot::Mutex;
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use tokio::time::Instant;

/// A complete copy. Dropping it removes its files.
#[derive(Debug)]
pub(crate) struct Checkpoint {
    pub id: SnapshotId,
    pub manifest: Manifest,
    pub manifest_bytes: Bytes,
    /// The size of the state, for progress reports.
    pub total_bytes: u64,
    /// When a receiver was last known to pull it.
    pub used: Mutex<Instant>,
    dir: CopyDir,
}

/// The directory of a copy; removed on drop.
#[derive(Debug)]
struct CopyDir(PathBuf);

impl Drop for CopyDir {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.0)
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(dir = %self.0.display(), %error, "cannot remove snapshot files; they remain until the next start");
        }
    }
}

/// A copy could not be created.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CheckpointError {
    #[error("the state could not be copied: {0}")]
    Machine(String),
    /// The copy is empty, has unsupported content, or cannot be created now.
    #[error("the copy cannot be sent: {0}")]
    Unusable(&'static str),
    #[error("the copy could not be read")]
    Io(#[from] io::Error),
}

impl Checkpoint {
    /// Runs `job`, which fills `dir`, and checksums every file. Stops early if `is_wanted` returns false.
    pub(crate) fn create(
        group: GroupId,
        origin: ReplicaId,
        dir: PathBuf,
        is_wanted: &dyn Fn() -> bool,
        job: impl FnOnce() -> Result<AppliedState, MachineError>,
    ) -> Result<Self, CheckpointError> {
        let dir = CopyDir(dir);
        let applied = job().map_err(|error| CheckpointError::Machine(error.0))?;

        let mut files = Vec::new();
        for entry in fs::read_dir(&dir.0)? {
            let entry = entry?;
            let name = entry.file_name().into_string().ok().filter(|name| is_plain_name(name));
            let name = name.ok_or(CheckpointError::Unusable("a file name contains unsupported characters"))?;
            if !entry.file_type()?.is_file() {
                return Err(CheckpointError::Unusable("it contains an entry that is not a regular file"));
            }
            files.push(checksummed(&entry.path(), name, is_wanted)?);
        }
        files.sort_by(|one, other| one.name.cmp(&other.name));

        let manifest = Manifest { group, origin, applied, files, summary: None };
        let total_bytes = manifest.total_bytes();
        Checkpoint::of(manifest, total_bytes, dir)
    }

    /// Creates a copy in `dir` that is pulled in pages, which reads none of its data. Drop the reader before the copy.
    pub(crate) fn export(
        group: GroupId,
        origin: ReplicaId,
        dir: PathBuf,
        pages: &dyn Pages,
    ) -> Result<(Self, ReadPage), CheckpointError> {
        let dir = CopyDir(dir);
        let export = pages.export(&dir.0).map_err(|error| CheckpointError::Machine(error.0))?;
        let applied = export.applied;
        let summary = Some(export.summary);
        let manifest = Manifest { group, origin, applied, files: Vec::new(), summary };
        Ok((Checkpoint::of(manifest, export.total_bytes, dir)?, export.read_page))
    }

    fn of(manifest: Manifest, total_bytes: u64, dir: CopyDir) -> Result<Self, CheckpointError> {
        let last = manifest.applied.last.ok_or(CheckpointError::Unusable("it covers no entry"))?;
        let manifest_bytes = manifest.encode();
        let mut crc = &manifest_bytes[manifest_bytes.len() - 4..];
        let id = SnapshotId { origin: manifest.origin, last, manifest_crc: bytes::Buf::get_u32_le(&mut crc) };
        Ok(Checkpoint { id, manifest, manifest_bytes, total_bytes, used: Mutex::new(Instant::now()), dir })
    }

    /// Reads `bytes` of `part`, starting at `offset`.
    ///
    /// # Errors
    /// `InvalidInput` if the range is out of bounds, or any I/O error.
    pub(crate) fn read(&self, part: Part, offset: u64, bytes: u32) -> io::Result<Bytes> {
        *self.used.lock() = Instant::now();
        let outside = || io::Error::new(io::ErrorKind::InvalidInput, "the range is outside the snapshot");
        let end = offset.checked_add(u64::from(bytes)).ok_or_else(outside)?;

        match part {
            Part::Manifest if end <= self.manifest_bytes.len() as u64 => {
                Ok(self.manifest_bytes.slice(offset as usize..end as usize))
            }
            Part::Manifest => Err(outside()),
            Part::File(number) => {
                let file = self.manifest.files.get(number as usize).filter(|file| end <= file.bytes);
                let mut buffer = vec![0; bytes as usize];
                File::open(self.dir.0.join(&file.ok_or_else(outside)?.name))?.read_exact_at(&mut buffer, offset)?;
                Ok(buffer.into())
            }
        }
    }
}

fn checksummed(path: &Path, name: String, is_wanted: &dyn Fn() -> bool) -> io::Result<ManifestFile> {
    let mut file = File::open(path)?;
    let mut bytes = 0;
    let mut piece_crcs = Vec::new();
    let mut piece = Vec::with_capacity(PIECE_BYTES as usize);
    loop {
        if !is_wanted() {
            return Err(io::Error::other("the checkpoint was cancelled"));
        }
        piece.clear();
        let read = Read::by_ref(&mut file).take(PIECE_BYTES).read_to_end(&mut piece)?;
        if read == 0 {
            return Ok(ManifestFile { name, bytes, piece_crcs });
        }
        bytes += read as u64;
        piece_crcs.push(crc_fast::crc32_iscsi(&piece));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_walog::LogId;

    fn create(dir: &Path, fill: impl FnOnce(&Path) + Send + 'static) -> Result<Checkpoint, CheckpointError> {
        let (copy, dir) = (dir.join("copy"), dir.join("copy"));
        let job = move || {
            fs::create_dir(&dir).expect("new");
            fill(&dir);
            Ok(AppliedState { last: Some(LogId { term: 2, index: 9 }), membership: None })
        };
        Checkpoint::create(GroupId(1), ReplicaId(3), copy, &|| true, job)
    }

    #[tokio::test]
    async fn a_copy_is_read_by_piece_and_removed_on_drop() {
        let temporary = tempfile::tempdir().expect("temporary directory");
        let long = vec![5; PIECE_BYTES as usize + 10];
        let content = long.clone();
        let copy = create(temporary.path(), move |dir| {
            fs::write(dir.join("b.sst"), content).expect("written");
            fs::write(dir.join("a-empty"), []).expect("written");
        })
        .expect("created");
        assert_eq!(Manifest::decode(&copy.manifest_bytes).expect("own"), (copy.manifest.clone(), copy.id));
        assert_eq!(copy.manifest.files.iter().map(|file| file.bytes).collect::<Vec<_>>(), [0, PIECE_BYTES + 10]);
        assert_eq!(copy.manifest.files[1].crc(), crc_fast::crc32_iscsi(&long));
        assert_eq!(copy.read(Part::File(1), PIECE_BYTES, 10).expect("there"), [5; 10].as_slice());
        assert_eq!(copy.read(Part::Manifest, 0, 1).expect("there"), [1].as_slice());
        for (part, offset) in [(Part::File(1), PIECE_BYTES + 10), (Part::File(2), 0), (Part::Manifest, u64::MAX)] {
            assert_eq!(copy.read(part, offset, 1).expect_err("outside").kind(), io::ErrorKind::InvalidInput);
        }
        drop(copy);
        assert!(!temporary.path().join("copy").exists());
    }

    #[tokio::test]
    async fn a_copy_with_a_subdirectory_is_rejected_and_removed() {
        let temporary = tempfile::tempdir().expect("temporary directory");
        let error = create(temporary.path(), |dir| fs::create_dir(dir.join("inner")).expect("new")).expect_err("unfit");
        assert!(matches!(error, CheckpointError::Unusable(_)), "{error}");
        assert!(!temporary.path().join("copy").exists());
    }
}
