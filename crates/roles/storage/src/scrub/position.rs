//! How far the scrub has come, and the file that keeps this across restarts.
//!
//! The file is neither synced nor checksummed. A wrong position only repeats or skips part of one pass.

use anabranch_runtime::fs::Fs;
use anabranch_store::Family;
use anabranch_types::GroupId;
use std::io;
use std::path::Path;

const VERSION: u8 = 1;
/// Far above any key. A longer file is not a position.
const FILE_BYTES_MAX: u64 = 64 << 10;

/// A position within one replica. The default is its beginning.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Place {
    /// `None` for the metadata, which comes first.
    pub bucket: Option<u32>,
    /// Where [`Store::scrub`](anabranch_store::Store::scrub) continues.
    pub key: Vec<u8>,
}

impl Place {
    pub fn family(&self) -> Family {
        self.bucket.map_or(Family::Meta, Family::Bucket)
    }

    /// The beginning of the next of the ascending `buckets`. The order is from new to old, so that a pass ends even if
    /// records arrive faster than it reads.
    pub fn next_bucket(&self, buckets: &[u32]) -> Option<Place> {
        let next = buckets.iter().rfind(|next| self.bucket.is_none_or(|bucket| **next < bucket))?;
        Some(Place { bucket: Some(*next), key: Vec::new() })
    }
}

/// A position within a pass.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Position {
    pub group: GroupId,
    pub place: Place,
}

impl Default for Position {
    fn default() -> Self {
        Position { group: GroupId(0), place: Place::default() }
    }
}

impl Position {
    /// `None` if the file is missing, unreadable or of another version. Blocks.
    pub fn load(fs: &dyn Fs, path: &Path) -> Option<Position> {
        let file = fs.open(path).ok()?;
        let length = file.byte_len().ok().filter(|length| *length <= FILE_BYTES_MAX)?;
        let mut bytes = vec![0; length as usize];
        file.read_at(0, &mut bytes).ok()?;
        let ([VERSION, in_bucket], rest) = bytes.split_first_chunk::<2>()? else { return None };
        let (group, rest) = rest.split_first_chunk::<4>()?;
        let (bucket, key) = rest.split_first_chunk::<4>()?;
        let place = Place { bucket: (*in_bucket == 1).then_some(u32::from_be_bytes(*bucket)), key: key.to_vec() };
        Some(Position { group: GroupId(u32::from_be_bytes(*group)), place })
    }

    /// Blocks.
    pub fn save(&self, fs: &dyn Fs, path: &Path) -> io::Result<()> {
        let mut bytes = vec![VERSION, u8::from(self.place.bucket.is_some())];
        bytes.extend(self.group.0.to_be_bytes());
        bytes.extend(self.place.bucket.unwrap_or(0).to_be_bytes());
        bytes.extend(&self.place.key);
        let file = fs.open(path).or_else(|_| fs.create(path))?;
        file.write_at(0, &bytes)?;
        file.set_len(bytes.len() as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_runtime::fs::StdFs;

    #[test]
    fn a_saved_position_is_loaded_and_any_other_file_is_ignored() {
        let scratch = tempfile::tempdir().expect("a directory");
        let path = scratch.path().join("scrub");
        assert_eq!(Position::load(&StdFs, &path), None);
        for (bucket, key) in [(Some(7), &b"a long key"[..]), (Some(0), &b"k"[..]), (None, &b""[..])] {
            let position = Position { group: GroupId(3), place: Place { bucket, key: key.to_vec() } };
            position.save(&StdFs, &path).expect("saved");
            assert_eq!(Position::load(&StdFs, &path), Some(position));
        }
        for other in [vec![], vec![VERSION; 9], vec![VERSION + 1; 20]] {
            std::fs::write(&path, other).expect("written");
            assert_eq!(Position::load(&StdFs, &path), None);
        }
    }

    #[test]
    fn buckets_that_are_created_or_dropped_during_a_pass_do_not_prolong_it() {
        let after = |bucket, buckets: &[u32]| Place { bucket, key: vec![1] }.next_bucket(buckets);
        assert_eq!(after(None, &[3, 4, 5]), Some(Place { bucket: Some(5), key: Vec::new() }));
        assert_eq!(after(Some(5), &[3, 6]), Some(Place { bucket: Some(3), key: Vec::new() }));
        assert_eq!(after(Some(3), &[3, 6, 7]), None);
    }
}
