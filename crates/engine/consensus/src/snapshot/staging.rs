//! The staging directory of a snapshot that is being pulled.
//!
//! ```text
//! <group>.incoming/manifest      identifies the snapshot; written before any file
//! <group>.incoming/files/<name>  the part of each file pulled so far, or the machine's import of pages
//! ```
//!
//! Existing data is used only as far as its checksums match, so a pull can resume after a crash. All functions block.

use super::manifest::{Manifest, ManifestFile, PIECE_BYTES, SnapshotId};
use anabranch_runtime::durable::{self, sync_dir};
use bytes::Bytes;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

const MANIFEST: &str = "manifest";
const FILES: &str = "files";
const FILES_DISCARDED: &str = "files.discarded";

/// The directory of one group's pull.
#[derive(Debug, Clone)]
pub(crate) struct Staging {
    dir: PathBuf,
}

impl Staging {
    pub(crate) fn in_dir(dir: PathBuf) -> Self {
        Staging { dir }
    }

    /// The directory of the snapshot's files.
    pub(crate) fn files(&self) -> PathBuf {
        self.dir.join(FILES)
    }

    /// The staged snapshot, complete or not. `None` if nothing can be resumed, for example after a crash during
    /// installation, once the files were moved.
    pub(crate) fn found(&self) -> Option<(Manifest, SnapshotId)> {
        let bytes = fs::read(self.dir.join(MANIFEST)).ok().filter(|_| self.files().is_dir())?;
        Manifest::decode(&bytes.into()).ok()
    }

    /// Stores `manifest`. Discards any staged data unless `keeps_files` is set.
    pub(crate) fn begin(&self, manifest: &Bytes, keeps_files: bool) -> io::Result<()> {
        if !keeps_files {
            self.remove()?;
        }
        fs::create_dir_all(self.files())?;
        durable::replace(&self.dir.join(MANIFEST), manifest)
    }

    /// Removes the files but keeps the manifest. Fetching it again on each offer would look like progress, and the
    /// leader would keep its copy and log for as long as this disk is full.
    pub(crate) fn remove_files(&self) -> io::Result<()> {
        self.discard_files()?;
        fs::create_dir(self.files())
    }

    /// Removes everything.
    pub(crate) fn remove(&self) -> io::Result<()> {
        self.discard_files()?;
        remove_if_exists(&self.dir)
    }

    /// Renames the directory before it removes the files, so that a crash never leaves an import that lacks some.
    fn discard_files(&self) -> io::Result<()> {
        let discarded = self.dir.join(FILES_DISCARDED);
        remove_if_exists(&discarded)?;
        if self.files().exists() {
            fs::rename(self.files(), &discarded)?;
            sync_dir(&self.dir)?;
        }
        remove_if_exists(&discarded)
    }

    /// How many bytes of the files in `manifest` are on disk, valid or not.
    pub(crate) fn bytes_on_disk(&self, manifest: &Manifest) -> io::Result<u64> {
        let there = |file: &ManifestFile| match fs::metadata(self.path(file)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(0),
            found => found.map(|found| found.len().min(file.bytes)),
        };
        manifest.files.iter().map(there).sum()
    }

    /// Counts the leading valid pieces of `file`, and rewrites them so that the next sync covers them. After a failed
    /// sync they may exist only in the page cache, marked as clean.
    pub(crate) fn good_pieces(&self, file: &ManifestFile) -> io::Result<usize> {
        let there = match File::options().read(true).write(true).open(self.path(file)) {
            Ok(there) => there,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(0),
            Err(error) => return Err(error),
        };

        let mut buffer = vec![0; PIECE_BYTES as usize];
        for (number, crc) in file.piece_crcs.iter().enumerate() {
            let (offset, bytes) = file.piece(number);
            let piece = &mut buffer[..bytes as usize];
            match there.read_exact_at(piece, offset) {
                Ok(()) if crc_fast::crc32_iscsi(piece) == *crc => there.write_all_at(piece, offset)?,
                Ok(()) => return Ok(number),
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(number),
                Err(error) => return Err(error),
            }
        }
        Ok(file.piece_crcs.len())
    }

    /// Opens the file and truncates it to its first `good` pieces.
    pub(crate) fn open(&self, file: &ManifestFile, good: usize) -> io::Result<File> {
        let opened = File::options().write(true).create(true).truncate(false).open(self.path(file))?;
        opened.set_len(file.bytes.min(good as u64 * PIECE_BYTES))?;
        Ok(opened)
    }

    /// Makes the directory entries durable. The files are already synced.
    pub(crate) fn sync_names(&self) -> io::Result<()> {
        sync_dir(&self.files())?;
        sync_dir(&self.dir)
    }

    fn path(&self, file: &ManifestFile) -> PathBuf {
        self.dir.join(FILES).join(&file.name)
    }
}

pub(crate) fn remove_if_exists(dir: &Path) -> io::Result<()> {
    match fs::remove_dir_all(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::AppliedState;
    use anabranch_types::{GroupId, ReplicaId};
    use anabranch_walog::LogId;
    use std::time::SystemTime;

    const LAST_BYTES: usize = 100;

    fn content() -> Vec<u8> {
        (0..2 * PIECE_BYTES as usize + LAST_BYTES).map(|at| (at * 31) as u8).collect()
    }

    fn manifest() -> Manifest {
        let piece_crcs = content().chunks(PIECE_BYTES as usize).map(crc_fast::crc32_iscsi).collect();
        let file = ManifestFile { name: "a.sst".to_owned(), bytes: content().len() as u64, piece_crcs };
        let applied = AppliedState { last: Some(LogId { term: 1, index: 5 }), membership: None };
        Manifest { group: GroupId(1), origin: ReplicaId(1), applied, files: vec![file], summary: None }
    }

    #[test]
    fn a_pull_resumes_after_the_last_valid_piece() {
        let temporary = tempfile::tempdir().expect("temporary directory");
        let staging = Staging::in_dir(temporary.path().join("00001.incoming"));
        assert!(staging.found().is_none());
        let manifest = manifest();
        staging.begin(&manifest.encode(), false).expect("begun");
        assert_eq!(staging.found().expect("begun").0, manifest);
        let (file, good) = (&manifest.files[0], content());
        assert_eq!(staging.good_pieces(file).expect("readable"), 0);
        assert_eq!(staging.bytes_on_disk(&manifest).expect("readable"), 0);

        let write = |content: &[u8]| fs::write(staging.path(file), content).expect("written");
        write(&good);
        assert_eq!(staging.good_pieces(file).expect("readable"), 3);
        write(&good[..good.len() - 1]);
        assert_eq!(staging.good_pieces(file).expect("readable"), 2, "the last piece is truncated");
        assert_eq!(staging.bytes_on_disk(&manifest).expect("readable"), good.len() as u64 - 1);
        let mut torn = good.clone();
        torn[PIECE_BYTES as usize + 7] ^= 1;
        write(&torn);
        assert_eq!(staging.good_pieces(file).expect("readable"), 1, "the second piece is torn");
        drop(staging.open(file, 1).expect("opens"));
        assert_eq!(fs::read(staging.path(file)).expect("there"), good[..PIECE_BYTES as usize]);
        staging.remove().expect("removed");
        staging.remove().expect("nothing to remove");
    }

    #[test]
    fn resumed_pieces_are_rewritten_for_the_next_sync() {
        let temporary = tempfile::tempdir().expect("temporary directory");
        let staging = Staging::in_dir(temporary.path().join("00001.incoming"));
        let manifest = manifest();
        staging.begin(&manifest.encode(), false).expect("begun");
        let file = &manifest.files[0];
        fs::write(staging.path(file), content()).expect("written");
        let there = File::options().write(true).open(staging.path(file)).expect("the file exists");
        there.set_modified(SystemTime::UNIX_EPOCH).expect("the test owns the file");
        assert_eq!(staging.good_pieces(file).expect("readable"), 3);
        let written =
            there.metadata().and_then(|metadata| metadata.modified()).expect("the file has a modification time");
        assert_ne!(written, SystemTime::UNIX_EPOCH);
        assert_eq!(fs::read(staging.path(file)).expect("there"), content());
    }

    #[test]
    fn a_snapshot_whose_files_were_moved_away_is_not_resumed() {
        let temporary = tempfile::tempdir().expect("temporary directory");
        let staging = Staging::in_dir(temporary.path().join("00001.incoming"));
        staging.begin(&manifest().encode(), false).expect("begun");
        fs::rename(staging.files(), temporary.path().join("00001.1")).expect("moved");
        assert!(staging.found().is_none());
    }

    #[test]
    fn an_incomplete_manifest_is_ignored() {
        let temporary = tempfile::tempdir().expect("temporary directory");
        let staging = Staging::in_dir(temporary.path().to_owned());
        fs::create_dir(staging.files()).expect("new");
        fs::write(temporary.path().join("manifest.new"), manifest().encode()).expect("written");
        assert!(staging.found().is_none());
        fs::write(temporary.path().join(MANIFEST), &manifest().encode()[..20]).expect("written");
        assert!(staging.found().is_none());
    }
}
