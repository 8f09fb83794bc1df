//! Where a snapshot that is being pulled lies until it is complete.
//!
//! ```text
//! <group>.incoming/manifest      written whole before the first file: which snapshot this is
//! <group>.incoming/files/<name>  what is there of each file
//! ```
//! What is there is trusted only as far as its checksums go, so that a pull goes on after a crash.
//! Everything here blocks.

use super::manifest::{Manifest, ManifestFile, PIECE_BYTES, SnapshotId};
use bytes::Bytes;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

const MANIFEST: &str = "manifest";
const MANIFEST_TEMPORARY: &str = "manifest.new";
const FILES: &str = "files";

/// The directory of one group's pull.
#[derive(Debug, Clone)]
pub(crate) struct Staging {
    dir: PathBuf,
}

impl Staging {
    pub(crate) fn in_dir(dir: PathBuf) -> Self {
        Staging { dir }
    }

    /// Where the files are.
    pub(crate) fn files(&self) -> PathBuf {
        self.dir.join(FILES)
    }

    /// Which snapshot is there, complete or not. None when nothing is that can be gone on with, as after a crash
    /// between the move of the files and the end of their installation.
    pub(crate) fn found(&self) -> Option<(Manifest, SnapshotId)> {
        let bytes = fs::read(self.dir.join(MANIFEST)).ok().filter(|_| self.files().is_dir())?;
        Manifest::decode(&bytes.into()).ok()
    }

    /// Begins a snapshot anew.
    pub(crate) fn begin(&self, manifest: &Bytes) -> io::Result<()> {
        self.remove()?;
        fs::create_dir_all(self.files())?;
        let new = self.dir.join(MANIFEST_TEMPORARY);
        let mut file = File::create(&new)?;
        file.write_all(manifest)?;
        file.sync_all()?;
        fs::rename(&new, self.dir.join(MANIFEST))?;
        sync_dir(&self.dir)
    }

    /// Removes the files. The manifest stays: to fetch it with each offer would look as if the snapshot were pulled, so
    /// that its leader would keep the copy, and the log behind it, for as long as there is no room here.
    pub(crate) fn remove_files(&self) -> io::Result<()> {
        remove_if_exists(&self.files())?;
        fs::create_dir(self.files())
    }

    /// Removes everything.
    pub(crate) fn remove(&self) -> io::Result<()> {
        remove_if_exists(&self.dir)
    }

    /// How many bytes of `manifest`'s files are there, good or not.
    pub(crate) fn bytes_on_disk(&self, manifest: &Manifest) -> io::Result<u64> {
        let there = |file: &ManifestFile| match fs::metadata(self.path(file)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(0),
            found => found.map(|found| found.len().min(file.bytes)),
        };
        manifest.files.iter().map(there).sum()
    }

    /// How many pieces of `file` are there from its beginning on, and good. They are written again, for the next sync
    /// of the file: after one that failed they may be in the page cache only, which takes them for stored.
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
                Ok(()) if crc32c::crc32c(piece) == *crc => there.write_all_at(piece, offset)?,
                Ok(()) => return Ok(number),
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(number),
                Err(error) => return Err(error),
            }
        }
        Ok(file.piece_crcs.len())
    }

    /// The file, to be written from piece `good` on.
    pub(crate) fn open(&self, file: &ManifestFile, good: usize) -> io::Result<File> {
        let opened = File::options().write(true).create(true).truncate(false).open(self.path(file))?;
        opened.set_len(file.bytes.min(good as u64 * PIECE_BYTES))?;
        Ok(opened)
    }

    /// Makes the names of all files durable; the files are.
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

fn sync_dir(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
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
        let piece_crcs = content().chunks(PIECE_BYTES as usize).map(crc32c::crc32c).collect();
        let file = ManifestFile { name: "a.sst".to_owned(), bytes: content().len() as u64, piece_crcs };
        let applied = AppliedState { last: Some(LogId { term: 1, index: 5 }), membership: None };
        Manifest { group: GroupId(1), origin: ReplicaId(1), applied, files: vec![file] }
    }

    #[test]
    fn a_pull_goes_on_where_its_checksums_end() {
        let temporary = tempfile::tempdir().expect("temporary directory");
        let staging = Staging::in_dir(temporary.path().join("00001.incoming"));
        assert!(staging.found().is_none());
        let manifest = manifest();
        staging.begin(&manifest.encode()).expect("begun");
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
    fn what_an_earlier_pull_left_is_written_again_for_the_sync_that_is_to_cover_it() {
        let temporary = tempfile::tempdir().expect("temporary directory");
        let staging = Staging::in_dir(temporary.path().join("00001.incoming"));
        let manifest = manifest();
        staging.begin(&manifest.encode()).expect("begun");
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
    fn a_snapshot_whose_files_were_moved_away_is_begun_anew() {
        let temporary = tempfile::tempdir().expect("temporary directory");
        let staging = Staging::in_dir(temporary.path().join("00001.incoming"));
        staging.begin(&manifest().encode()).expect("begun");
        fs::rename(staging.files(), temporary.path().join("00001.1")).expect("moved");
        assert!(staging.found().is_none());
    }

    #[test]
    fn a_manifest_in_the_making_is_no_snapshot() {
        let temporary = tempfile::tempdir().expect("temporary directory");
        let staging = Staging::in_dir(temporary.path().to_owned());
        fs::create_dir(staging.files()).expect("new");
        fs::write(temporary.path().join(MANIFEST_TEMPORARY), manifest().encode()).expect("written");
        assert!(staging.found().is_none());
        fs::write(temporary.path().join(MANIFEST), &manifest().encode()[..20]).expect("written");
        assert!(staging.found().is_none());
    }
}
