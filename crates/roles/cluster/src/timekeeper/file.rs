//! The stored timeline (docs/internals/formats.md).

use anabranch_runtime::fs::Fs;
use anabranch_runtime::{Gap, Timeline};
use anabranch_types::Timestamp;
use bytes::{Buf, BufMut};
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

const NAME: &str = "clock";
const VERSION: u8 = 1;
/// One sector, overwritten in place, so that a write needs no free space.
const FILE_BYTES: usize = 512;
const BODY_BYTES: usize = FILE_BYTES - 4;

/// The file that holds a node's [`Timeline`].
#[derive(Clone)]
pub struct ClockFile {
    fs: Arc<dyn Fs>,
    dir: PathBuf,
}

impl ClockFile {
    /// `dir` must exist by the first write.
    pub fn new(fs: Arc<dyn Fs>, dir: PathBuf) -> Self {
        ClockFile { fs, dir }
    }

    /// `None` if the file is missing, corrupt or of another version.
    pub fn read(&self) -> Option<Timeline> {
        let mut bytes = [0; FILE_BYTES];
        self.fs.open(&self.dir.join(NAME)).ok()?.read_at(0, &mut bytes).ok()?;
        decode(&bytes)
    }

    pub(super) fn write(&self, timeline: &Timeline) -> io::Result<()> {
        let path = self.dir.join(NAME);
        let (file, is_new) = match self.fs.open(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => (self.fs.create(&path)?, true),
            opened => (opened?, false),
        };
        file.write_at(0, &encode(timeline))?;
        file.sync_data()?;
        if is_new { self.fs.sync_dir(&self.dir) } else { Ok(()) }
    }
}

fn encode(timeline: &Timeline) -> Vec<u8> {
    let mut out = vec![VERSION];
    out.put_u64(timeline.now.as_millis());
    out.put_u64(timeline.expected.map_or(u64::MAX, Timestamp::as_millis));
    out.put_u8(timeline.gaps.len() as u8);
    for gap in &timeline.gaps {
        out.put_u64(gap.length.as_millis() as u64);
        out.put_u64(gap.age.as_millis() as u64);
        out.put_u8(gap.is_correction.into());
    }
    out.resize(BODY_BYTES, 0);
    out.put_u32(crc_fast::crc32_iscsi(&out));
    out
}

fn decode(bytes: &[u8; FILE_BYTES]) -> Option<Timeline> {
    let (mut body, mut checksum) = bytes.split_at(BODY_BYTES);
    if checksum.get_u32() != crc_fast::crc32_iscsi(body) || body.get_u8() != VERSION {
        return None;
    }
    let now = Timestamp::from_millis(body.get_u64());
    let expected = Some(body.get_u64()).filter(|millis| *millis != u64::MAX).map(Timestamp::from_millis);
    let count = usize::from(body.get_u8());
    let gap = |_| Gap {
        length: Duration::from_millis(body.get_u64()),
        age: Duration::from_millis(body.get_u64()),
        is_correction: body.get_u8() != 0,
    };
    (count <= Timeline::GAPS_MAX).then(|| Timeline { now, expected, gaps: (0..count).map(gap).collect() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_runtime::fs::StdFs;
    use anabranch_runtime::{Random, SeededRandom};

    #[test]
    fn the_file_returns_the_last_timeline() {
        let dir = tempfile::tempdir().unwrap();
        let file = ClockFile::new(Arc::new(StdFs), dir.path().to_owned());
        assert_eq!(file.read(), None);
        let random = SeededRandom::new(1);
        let span = || Duration::from_millis(random.u64() >> 16);
        for count in (0..=Timeline::GAPS_MAX).rev() {
            let timeline = Timeline {
                now: Timestamp::EPOCH.plus(span()),
                expected: (count > 8).then(|| Timestamp::EPOCH.plus(span())),
                gaps: (0..count).map(|nth| Gap { length: span(), age: span(), is_correction: nth > 3 }).collect(),
            };
            file.write(&timeline).unwrap();
            assert_eq!(file.read(), Some(timeline));
        }
    }

    #[test]
    fn version_1_is_read_unless_a_bit_is_flipped() {
        let mut bytes = [0; FILE_BYTES];
        for (at, byte) in [(0, 1), (8, 9), (16, 7), (17, 1), (25, 5), (33, 3), (34, 1)] {
            bytes[at] = byte;
        }
        let checksum = crc_fast::crc32_iscsi(&bytes[..508]);
        bytes[508..].copy_from_slice(&checksum.to_be_bytes());
        let gaps = vec![Gap { length: Duration::from_millis(5), age: Duration::from_millis(3), is_correction: true }];
        let timeline = Timeline { now: Timestamp::from_millis(9), expected: Some(Timestamp::from_millis(7)), gaps };
        assert_eq!(decode(&bytes), Some(timeline));
        for bit in 0..8 * FILE_BYTES {
            let mut flipped = bytes;
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(decode(&flipped), None, "bit {bit}");
        }
    }
}
