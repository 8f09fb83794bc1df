//! The compressed form of a chunk's plain records (docs/internals/design/storage.md#compression).
//!
//! ```text
//! expanded length u32 | data and key bytes u32 | Zstandard frame of the records
//! ```
//!
//! The two sizes let a node enforce limits and charge memory without expanding the frame.

use super::CHUNK_BYTES_MAX;
use super::chunk::{InvalidChunk, is_text, string};
use crate::limits::RECORD_BYTES_MAX;
use bytes::{Buf, BufMut};
use std::io::Cursor;
use std::sync::{Mutex, PoisonError};
use zstd::bulk::{Compressor, Decompressor};
use zstd::zstd_safe::{MAGICNUMBER, compress_bound, find_frame_compressed_size};

const LEVEL: i32 = 1;
const SIZES_BYTES: usize = 8;
/// The largest record with its two lengths.
const SINGLE_RECORD_BYTES_MAX: usize = RECORD_BYTES_MAX as usize + 8;
/// Fewer bytes cost several times as much CPU each, and shrink less than in the store's blocks.
const INPUT_BYTES_MIN: usize = 2 << 10;
/// Every reader pays for the expansion, so the records must shrink by their size divided by this.
const SAVING_DIVISOR: usize = 8;
const SAMPLES: u32 = 64;
const SAMPLE_BYTES: usize = 4;
/// The samples of random bytes have 162 different values, with a standard deviation of 5. Text has below 100.
const SAMPLE_VALUES_MAX: usize = 136;
/// Each idle context holds up to 600 KiB.
const IDLE_CONTEXTS_MAX: usize = 16;

static COMPRESSORS: Mutex<Vec<Compressor<'static>>> = Mutex::new(Vec::new());
static DECOMPRESSORS: Mutex<Vec<Decompressor<'static>>> = Mutex::new(Vec::new());

/// Compressed records whose sizes are within the limits of a chunk. Only expansion checks the frame.
#[derive(Debug, Clone, Copy)]
pub struct CompressedRecords<'a> {
    count: u16,
    plain_bytes: usize,
    counted_bytes: u64,
    frame: &'a [u8],
}

impl<'a> CompressedRecords<'a> {
    /// Whether compression is worth an attempt. It reads only a sample, so random bytes cost almost nothing.
    pub fn may_shrink(records: &[u8]) -> bool {
        records.len() >= INPUT_BYTES_MIN && Self::looks_compressible(records)
    }

    /// Like [`CompressedRecords::may_shrink`], for any length that suffices for the sample.
    pub fn looks_compressible(records: &[u8]) -> bool {
        if records.len() < SAMPLES as usize * SAMPLE_BYTES {
            return false;
        }
        let mut is_seen = [false; 256];
        for nth in 0..SAMPLES {
            // Steps of the golden ratio, because equal steps could meet the same field of every record.
            let fraction = u64::from(nth.wrapping_mul(0x9e37_79b9));
            let at = ((fraction * (records.len() - SAMPLE_BYTES) as u64) >> 32) as usize;
            records[at..at + SAMPLE_BYTES].iter().for_each(|byte| is_seen[usize::from(*byte)] = true);
        }
        is_seen.into_iter().map(usize::from).sum::<usize>() <= SAMPLE_VALUES_MAX
    }

    /// Appends the compressed form of `count` plain records. Returns false, with `out` unchanged, if they shrink too
    /// little or a reader would reject the result.
    pub fn write(count: u16, records: &[u8], out: &mut Vec<u8>) -> bool {
        let Ok(counted_bytes) = measure(count, records) else { return false };
        let start = out.len();
        out.reserve(SIZES_BYTES + compress_bound(records.len()));
        out.put_u32(records.len() as u32);
        out.put_u32(counted_bytes as u32);
        let is_kept = write_frame(records, out) && CompressedRecords::parse(count, &out[start..]).is_ok();
        if !is_kept {
            out.truncate(start);
        }
        is_kept
    }

    /// # Errors
    /// [`InvalidChunk`] if no chunk of `count` records has these sizes.
    pub fn parse(count: u16, bytes: &'a [u8]) -> Result<Self, InvalidChunk> {
        let (mut sizes, frame) = bytes.split_at_checked(SIZES_BYTES).ok_or(InvalidChunk("length"))?;
        let plain_bytes = sizes.get_u32() as usize;
        let counted_bytes = u64::from(sizes.get_u32());
        let plain_bytes_max = if count == 1 { SINGLE_RECORD_BYTES_MAX } else { CHUNK_BYTES_MAX };
        let fits_lengths = counted_bytes + 2 * u64::from(count) <= plain_bytes as u64;
        if !fits_lengths || !(bytes.len()..=plain_bytes_max).contains(&plain_bytes) {
            return Err(InvalidChunk("expanded length"));
        }
        Ok(CompressedRecords { count, plain_bytes, counted_bytes, frame })
    }

    /// The length of the expanded records, which is at least that of this form.
    pub fn plain_bytes(&self) -> usize {
        self.plain_bytes
    }

    /// The bytes that count against limits (I8).
    pub fn counted_bytes(&self) -> u64 {
        self.counted_bytes
    }

    /// Appends the plain records. It reserves only the declared length, whatever the frame holds.
    ///
    /// # Errors
    /// [`InvalidChunk`] unless the frame holds well-formed records of the declared count and sizes.
    pub fn expand(&self, out: &mut Vec<u8>) -> Result<(), InvalidChunk> {
        let start = out.len();
        expand_frames(self.frame, self.plain_bytes, out)?;
        if measure(self.count, &out[start..])? != self.counted_bytes {
            return Err(InvalidChunk("compressed frame"));
        }
        Ok(())
    }
}

/// Appends a Zstandard frame of `plain`. Returns false if it saves too little, and the caller must discard it.
pub fn write_frame(plain: &[u8], out: &mut Vec<u8>) -> bool {
    out.reserve(compress_bound(plain.len()));
    let written = with_context(&COMPRESSORS, |context| {
        context.set_compression_level(LEVEL)?;
        context.compress_to_buffer(plain, &mut end_of(out))
    });
    written.is_ok_and(|bytes| SIZES_BYTES + bytes <= plain.len() - plain.len() / SAVING_DIVISOR)
}

/// Appends the content of consecutive Zstandard frames. It reserves only `plain_bytes`, whatever they hold.
///
/// # Errors
/// [`InvalidChunk`] unless they hold exactly `plain_bytes`.
pub fn expand_frames(frames: &[u8], plain_bytes: usize, out: &mut Vec<u8>) -> Result<(), InvalidChunk> {
    check_standard(frames)?;
    out.reserve_exact(plain_bytes);
    let written = with_context(&DECOMPRESSORS, |context| context.decompress_to_buffer(frames, &mut end_of(out)));
    if written.ok() == Some(plain_bytes) { Ok(()) } else { Err(InvalidChunk("compressed frame")) }
}

/// RocksDB's crate adds the decoders of Zstandard's early formats to the library, which selects one by each frame's
/// magic number. We never wrote those formats, so no input may reach that code.
fn check_standard(mut frames: &[u8]) -> Result<(), InvalidChunk> {
    while frames.starts_with(&MAGICNUMBER.to_le_bytes()) {
        let rest = find_frame_compressed_size(frames).ok().and_then(|bytes| frames.get(bytes..));
        frames = rest.ok_or(InvalidChunk("compressed frame"))?;
    }
    if frames.is_empty() { Ok(()) } else { Err(InvalidChunk("compressed frame")) }
}

/// Checks `count` plain records, and returns their data and key bytes.
fn measure(count: u16, mut records: &[u8]) -> Result<u64, InvalidChunk> {
    let mut bytes = 0;
    for _ in 0..count {
        let key = string(&mut records)?;
        if !is_text(key) {
            return Err(InvalidChunk("partition key"));
        }
        bytes += key.len() + string(&mut records)?.len();
    }
    if records.is_empty() { Ok(bytes as u64) } else { Err(InvalidChunk("length")) }
}

/// Lets the codec write to the spare capacity of `out`.
fn end_of(out: &mut Vec<u8>) -> Cursor<&mut Vec<u8>> {
    let end = out.len() as u64;
    let mut cursor = Cursor::new(out);
    cursor.set_position(end);
    cursor
}

/// Contexts are costly to create. One per thread would grow with the blocking pool.
fn with_context<C: Default, T>(idle: &Mutex<Vec<C>>, work: impl FnOnce(&mut C) -> T) -> T {
    let reused = idle.lock().unwrap_or_else(PoisonError::into_inner).pop();
    let mut context = reused.unwrap_or_default();
    let result = work(&mut context);
    let mut idle = idle.lock().unwrap_or_else(PoisonError::into_inner);
    if idle.len() < IDLE_CONTEXTS_MAX {
        idle.push(context);
    }
    result
}
