//! A PEM file of certificate authorities, which an operator can replace while a client runs.

use anabranch_types::read_small;
use rustls::RootCertStore;
use rustls::pki_types::{CertificateDer, pem::PemObject};
use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

const BYTES_MAX: usize = 4 << 20;

/// Changes when a file is written or replaced.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Version {
    inode: u64,
    bytes: u64,
    changed: (i64, i64),
}

impl Version {
    /// `None` for a missing file, and for a pipe, which can be read only once.
    pub fn of(path: &Path) -> Option<Version> {
        let file = path.metadata().ok().filter(|file| file.is_file())?;
        Some(Version { inode: file.ino(), bytes: file.len(), changed: (file.ctime(), file.ctime_nsec()) })
    }
}

/// # Errors
/// If the file is unreadable, or has no valid certificate.
pub fn read_roots(path: &Path) -> io::Result<RootCertStore> {
    let bytes = read_small(File::open(path)?, BYTES_MAX)?;
    // Concatenated files can each have a byte order mark.
    let pem = String::from_utf8_lossy(&bytes).replace('\u{feff}', "");

    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(CertificateDer::pem_slice_iter(pem.as_bytes()).map_while(Result::ok));
    if roots.is_empty() {
        return Err(io::Error::other("it contains no certificate in PEM format, saved as ASCII or UTF-8"));
    }
    Ok(roots)
}
