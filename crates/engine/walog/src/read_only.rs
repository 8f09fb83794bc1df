//! A file system that discards every change, so that recovery can read a log and leave it as it is.
//!
//! A failed start may have renamed the segments of a quarantined group. Those that directly precede the log appear under
//! their old names.

use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;

use anabranch_runtime::fs::{File, Fs, StdFs};

use crate::format::segment_header::FileName;

pub(crate) struct ReadOnlyFs;

#[derive(Debug)]
struct ReadOnlyFile(std::fs::File);

impl Fs for ReadOnlyFs {
    fn create(&self, _: &Path) -> io::Result<Arc<dyn File>> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        let path = match path.file_name().and_then(|name| FileName::parse(name.to_str()?)) {
            Some(FileName::Segment(number)) if !path.exists() => {
                path.with_file_name(FileName::Quarantined(number).to_string())
            }
            _ => path.to_owned(),
        };
        Ok(Arc::new(ReadOnlyFile(std::fs::File::open(path)?)))
    }

    fn rename(&self, _: &Path, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn remove_file(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn create_dir_all(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let mut names = StdFs.list(dir)?;
        let numbers = names.iter().filter_map(|name| match FileName::parse(name) {
            Some(FileName::Segment(number)) => Some(number),
            _ => None,
        });
        for number in (1..numbers.min().unwrap_or(0)).rev() {
            let renamed = FileName::Quarantined(number).to_string();
            let Some(name) = names.iter_mut().find(|name| **name == renamed) else { break };
            *name = FileName::Segment(number).to_string();
        }
        Ok(names)
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn available_bytes(&self, _: &Path) -> io::Result<u64> {
        Ok(0)
    }
}

impl File for ReadOnlyFile {
    fn read_at(&self, position: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.0.read_exact_at(buffer, position)
    }

    fn write_at(&self, _: u64, _: &[u8]) -> io::Result<()> {
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn allocate(&self, _: u64) -> io::Result<()> {
        Ok(())
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        Ok(())
    }

    fn byte_len(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }
}
