//! The manifest: a snapshot's files and the checksums that a receiver verifies.
//!
//! Integers are little-endian (docs/internals/formats/replication.md).
//!
//! ```text
//! version u8 = 1 | group u32 | replica of origin u64 | applied row: bytes u32, row | files u32
//! per file: name bytes u16, name | length u64 | crc32c of the whole u32 | crc32c u32 of each MiB
//! crc32c of all before u32
//! ```
//!
//! Version 2 describes a snapshot that is pulled in pages. It has the machine's summary before the last checksum.

use crate::machine::AppliedState;
use anabranch_types::{GroupId, ReplicaId};
use anabranch_walog::LogId;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use std::collections::BTreeSet;
use std::fmt;

/// The size of a piece, the unit of fetching and verification. The last piece of a file may be shorter.
pub(crate) const PIECE_BYTES: u64 = 1 << 20;
/// The maximum manifest size. At four bytes per MiB, it covers about 10 TiB.
pub(crate) const MANIFEST_BYTES_MAX: u64 = 48 << 20;

const VERSION_FILES: u8 = 1;
const VERSION_PAGES: u8 = 2;
const NAME_BYTES_MAX: usize = 255;
/// The smallest encoded file: name length, file length and checksum.
const FILE_BYTES_MIN: usize = 2 + 8 + 4;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ManifestError {
    /// Written by a newer build (D15).
    #[error("snapshot manifest has version {found}, this build reads versions up to {VERSION_PAGES}")]
    Version { found: u8 },
    /// The manifest is truncated, too long, corrupt or invalid.
    #[error("snapshot manifest is malformed: {0}")]
    Malformed(&'static str),
}

/// Identifies a snapshot within its group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct SnapshotId {
    /// The replica that created it.
    pub origin: ReplicaId,
    /// The newest entry that it covers.
    pub last: LogId,
    /// The manifest's checksum, which indirectly covers every file.
    pub manifest_crc: u32,
}

impl fmt::Display for SnapshotId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}-{:08x}", self.last, self.origin, self.manifest_crc)
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ManifestFile {
    /// A file name without directories.
    pub name: String,
    pub bytes: u64,
    /// The checksum of each piece, in order.
    pub piece_crcs: Vec<u32>,
}

impl ManifestFile {
    /// The offset and length of piece `number`.
    pub(crate) fn piece(&self, number: usize) -> (u64, u64) {
        let offset = number as u64 * PIECE_BYTES;
        (offset, PIECE_BYTES.min(self.bytes - offset))
    }

    /// crc32c of the whole file.
    pub(crate) fn crc(&self) -> u32 {
        self.piece_crcs.iter().enumerate().fold(0_u32, |whole, (number, piece_crc)| {
            let (_, bytes) = self.piece(number);
            crc_fast::checksum_combine(crc_fast::CrcAlgorithm::Crc32Iscsi, whole.into(), (*piece_crc).into(), bytes)
                as u32
        })
    }
}

/// All files of a snapshot and what they cover.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Manifest {
    pub group: GroupId,
    /// The replica that created it.
    pub origin: ReplicaId,
    /// What the state in the files covers. `last` is always set.
    pub applied: AppliedState,
    pub files: Vec<ManifestFile>,
    /// Set if the snapshot is pulled in pages. See [`crate::Export::summary`].
    pub summary: Option<Bytes>,
}

impl Manifest {
    /// The total size of all files.
    pub(crate) fn total_bytes(&self) -> u64 {
        self.files.iter().map(|file| file.bytes).sum()
    }

    pub(crate) fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        out.put_u8(if self.summary.is_some() { VERSION_PAGES } else { VERSION_FILES });
        out.put_u32_le(self.group.0);
        out.put_u64_le(self.origin.0);
        let row = self.applied.to_row();
        out.put_u32_le(u32::try_from(row.len()).expect("a membership is far below 4 GiB"));
        out.put_slice(&row);

        out.put_u32_le(u32::try_from(self.files.len()).expect("a state has far fewer files"));
        for file in &self.files {
            out.put_u16_le(u16::try_from(file.name.len()).expect("names are checked where files are listed"));
            out.put_slice(file.name.as_bytes());
            out.put_u64_le(file.bytes);
            out.put_u32_le(file.crc());
            file.piece_crcs.iter().for_each(|crc| out.put_u32_le(*crc));
        }

        if let Some(summary) = &self.summary {
            out.put_slice(summary);
        }
        let crc = crc_fast::crc32_iscsi(&out);
        out.put_u32_le(crc);
        out.freeze()
    }

    /// Decodes and validates a manifest, and derives the id of its snapshot.
    ///
    /// # Errors
    /// [`ManifestError`] if it is invalid or from a newer build.
    pub(crate) fn decode(bytes: &Bytes) -> Result<(Self, SnapshotId), ManifestError> {
        let version = *bytes.first().ok_or(TRUNCATED)?;
        if version != VERSION_FILES && version != VERSION_PAGES {
            return Err(ManifestError::Version { found: version });
        }

        let body_bytes = bytes.len().checked_sub(4).ok_or(TRUNCATED)?;
        let mut body = bytes.slice(1..body_bytes.max(1));
        let mut end = bytes.slice(body_bytes..);
        let manifest_crc = end.get_u32_le();
        if crc_fast::crc32_iscsi(&bytes[..body_bytes]) != manifest_crc {
            return Err(ManifestError::Malformed("the checksum does not match"));
        }

        let group = GroupId(body.try_get_u32_le().map_err(|_| TRUNCATED)?);
        let origin = ReplicaId(body.try_get_u64_le().map_err(|_| TRUNCATED)?);
        let applied = take_applied(&mut body)?;
        let last = applied.last.ok_or(ManifestError::Malformed("it covers no entry"))?;
        let files = take_files(&mut body)?;
        let summary = (version == VERSION_PAGES).then(|| body.split_off(0));
        if body.has_remaining() {
            return Err(ManifestError::Malformed("trailing bytes"));
        }

        let id = SnapshotId { origin, last, manifest_crc };
        Ok((Manifest { group, origin, applied, files, summary }, id))
    }
}

const TRUNCATED: ManifestError = ManifestError::Malformed("truncated");

fn take_applied(body: &mut Bytes) -> Result<AppliedState, ManifestError> {
    let row_bytes = body.try_get_u32_le().map_err(|_| TRUNCATED)? as usize;
    if row_bytes > body.len() {
        return Err(TRUNCATED);
    }
    let row = body.split_to(row_bytes);
    AppliedState::from_row(row).map_err(|_| ManifestError::Malformed("the applied row does not parse"))
}

fn take_files(body: &mut Bytes) -> Result<Vec<ManifestFile>, ManifestError> {
    let count = body.try_get_u32_le().map_err(|_| TRUNCATED)? as usize;
    if count.checked_mul(FILE_BYTES_MIN).is_none_or(|least| least > body.len()) {
        return Err(TRUNCATED);
    }
    let mut names = BTreeSet::new();
    let mut files = Vec::with_capacity(count);
    let mut total_bytes = 0_u64;
    for _ in 0..count {
        let file = take_file(body)?;
        total_bytes =
            total_bytes.checked_add(file.bytes).ok_or(ManifestError::Malformed("the total file size overflows"))?;
        if !names.insert(file.name.clone()) {
            return Err(ManifestError::Malformed("duplicate file name"));
        }
        files.push(file);
    }
    Ok(files)
}

fn take_file(body: &mut Bytes) -> Result<ManifestFile, ManifestError> {
    let name_bytes = usize::from(body.try_get_u16_le().map_err(|_| TRUNCATED)?);
    if name_bytes > body.len() {
        return Err(TRUNCATED);
    }
    let name = String::from_utf8(body.split_to(name_bytes).to_vec()).ok().filter(|name| is_plain_name(name));
    let name = name.ok_or(ManifestError::Malformed("unsafe file name"))?;

    let bytes = body.try_get_u64_le().map_err(|_| TRUNCATED)?;
    let whole = body.try_get_u32_le().map_err(|_| TRUNCATED)?;
    let pieces = usize::try_from(bytes.div_ceil(PIECE_BYTES)).map_err(|_| TRUNCATED)?;
    if pieces.checked_mul(4).is_none_or(|needed| needed > body.len()) {
        return Err(TRUNCATED);
    }

    let piece_crcs = (0..pieces).map(|_| body.get_u32_le()).collect();
    let file = ManifestFile { name, bytes, piece_crcs };
    if file.crc() != whole {
        return Err(ManifestError::Malformed("a file's checksum does not match its piece checksums"));
    }
    Ok(file)
}

/// Decodes and re-encodes a manifest.
#[cfg(feature = "fuzzing")]
pub(crate) fn reencode(bytes: &Bytes) -> Option<Bytes> {
    let (manifest, id) = Manifest::decode(bytes).ok()?;
    let pieces = manifest.files.iter().flat_map(|file| (0..file.piece_crcs.len()).map(|number| file.piece(number)));
    assert_eq!(
        pieces.map(|(_, bytes)| bytes).sum::<u64>(),
        manifest.total_bytes(),
        "the pieces add up to snapshot {id}"
    );
    Some(manifest.encode())
}

/// Whether `name` is a safe file name that cannot escape its directory.
pub(crate) fn is_plain_name(name: &str) -> bool {
    let plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_');
    (1..=NAME_BYTES_MAX).contains(&name.len()) && name.chars().all(plain) && name != "." && name != ".."
}

#[cfg(test)]
mod tests;
