//! Scans the batches of one segment and distinguishes the end of the log from corruption.
//!
//! A missing or invalid batch is the end of the log, unless a later batch or segment confirms that it was synced. A
//! torn write can only be at the very end, because each batch is synced before the next is written.

use crate::format::batch::{BATCH_HEADER_BYTES, BatchHeader};
use crate::format::frame::{FrameHeader, FrameKind};
use crate::format::layout::{BLOCK_BYTES, Checksummer, FRAME_ALIGN, Location, SEGMENT_START, whole_blocks};
use crate::format::roster::Roster;
use crate::recovery::replay::Replay;

pub(crate) struct SegmentImage<'a> {
    /// The whole file, possibly truncated.
    pub bytes: &'a [u8],
    /// Whether the file is shorter than its header states.
    pub is_cut: bool,
    pub number: u64,
    pub checksummer: Checksummer,
    /// The ordinal of its first batch, from its header.
    pub first_batch: Option<u64>,
    /// The ordinal of the next segment's first batch. This segment must hold all earlier ones.
    pub end_ordinal: Option<u64>,
    pub planted_bugs: PlantedBugs,
}

/// Bugs that a test may plant. All are false in production.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct PlantedBugs {
    pub stops_at_corruption: bool,
    pub distrusts_torn_tail: bool,
    pub ignores_ordinals: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Scanned {
    /// The offset after its last batch.
    pub end: u64,
    /// The offset of the batch that ends at `end`, if it is valid.
    pub last_batch: Option<u64>,
    pub corrupt: bool,
    /// The segment has batches, but its roster is corrupt.
    pub rosterless: bool,
    /// Only with [`PlantedBugs::stops_at_corruption`].
    pub stopped: bool,
}

impl SegmentImage<'_> {
    /// Replays the segment. `expected` is the ordinal of the next batch, if known.
    pub(crate) fn scan(&self, expected: &mut Option<u64>, replay: &mut Replay) -> Scanned {
        let begins_wrong = self.begin(expected, replay);
        let scanned = self.scan_batches(expected, replay);
        let is_empty = scanned.end == SEGMENT_START;
        let is_lost = is_empty && self.first_batch.is_none();
        if is_lost {
            // A file becomes a segment only after its header is synced.
            replay.unattributed(self.front(), "neither the header nor a batch of the segment can be read");
        }
        let is_cut = self.end_ordinal.is_none() && (self.is_cut || scanned.end > self.bytes.len() as u64);
        if is_cut {
            // A file has its full length before it becomes a segment. For older segments, the next header reveals
            // missing batches.
            replay.unattributed(self.front(), "the newest segment is truncated and may have lost batches");
        }
        let corrupt = scanned.corrupt || begins_wrong || is_lost || is_cut;
        Scanned { corrupt, rosterless: !is_empty && !self.has_roster(), ..scanned }
    }

    fn front(&self) -> Location {
        Location { segment: self.number, position: 0 }
    }

    /// Sets `expected` to the segment's first batch. Returns true if that does not continue the previous segment.
    ///
    /// If the segments overlap, one of them belongs to another log or another history. Both are replayed, so that the
    /// roster exposes the conflict on this and every later open. The segment must not be treated as empty, because it
    /// would be overwritten.
    fn begin(&self, expected: &mut Option<u64>, replay: &mut Replay) -> bool {
        let first = self.first_batch.or_else(|| self.header(SEGMENT_START).map(|header| header.ordinal));
        let (Some(first), Some(wanted)) = (first, *expected) else { return false };
        if first < wanted {
            replay.unattributed(self.front(), "the segment overlaps the previous one");
        }
        // A gap was already reported as corruption in the previous segment.
        *expected = Some(if self.first_batch.is_some() { first } else { first.min(wanted) });
        *expected != Some(wanted)
    }

    fn has_roster(&self) -> bool {
        let position = SEGMENT_START + BATCH_HEADER_BYTES;
        let raw = self.from(position);
        let frame = FrameHeader::read(raw, self.checksummer, position).filter(|frame| frame.kind == FrameKind::Roster);
        let body = frame.and_then(|frame| frame.body(raw, self.checksummer, position));
        body.is_some_and(|body| Roster::decode(body).is_some())
    }

    fn scan_batches(&self, expected: &mut Option<u64>, replay: &mut Replay) -> Scanned {
        let mut scanned =
            Scanned { end: SEGMENT_START, last_batch: None, corrupt: false, rosterless: false, stopped: false };
        loop {
            let at = scanned.end;
            if let Some(header) = self.sound_batch(at, *expected) {
                // The next segment also claims this batch. Both are replayed, and the rosters show which groups
                // conflict.
                scanned.corrupt |= self.end_ordinal.is_some_and(|end| header.ordinal >= end);
                self.replay_frames(at, &header, replay);
                *expected = Some(header.ordinal + 1);
                scanned.last_batch = Some(at);
                scanned.end = at + whole_blocks(u64::from(header.bytes));
                continue;
            }

            if self.end_ordinal.is_some() && *expected == self.end_ordinal {
                return scanned;
            }
            let wanted = expected.unwrap_or(0);
            let later = self.later_batch(at, wanted);
            let torn = self.from(at).first_chunk::<4>().is_some_and(|begin| *begin != [0; 4]);
            let confirmed = match later {
                None if torn && self.planted_bugs.distrusts_torn_tail => true,
                Some((_, header)) if header.synced >= wanted => true,
                Some(_) | None => self.end_ordinal.is_some_and(|end| wanted < end),
            };
            if !confirmed {
                if self.header(at).is_some_and(|header| Some(header.ordinal) == *expected) {
                    tracing::warn!(
                        segment = self.number,
                        position = at,
                        "dropping the incomplete end of the log. It was never acknowledged, unless the disk has lost synced data"
                    );
                }
                return scanned;
            }
            if self.planted_bugs.stops_at_corruption {
                return Scanned { stopped: true, ..scanned };
            }

            scanned.corrupt = true;
            // Advance one batch at a time while the headers are readable, since the next batch may be corrupt too.
            let this = self.synced_header(at).filter(|header| Some(header.ordinal) == *expected);
            let (to, next) = match (this, later) {
                (Some(header), _) => (at + whole_blocks(u64::from(header.bytes)), Some(header.ordinal + 1)),
                (None, Some((position, header))) => (position, Some(header.ordinal)),
                (None, None) => (at.max(whole_blocks(self.bytes.len() as u64)), self.end_ordinal),
            };
            self.salvage(at, to, replay);
            scanned.end = to;
            scanned.last_batch = None;
            *expected = next;
        }
    }

    fn sound_batch(&self, at: u64, expected: Option<u64>) -> Option<BatchHeader> {
        let header = self.header(at)?;
        if expected.is_some_and(|expected| header.ordinal != expected) && !self.planted_bugs.ignores_ordinals {
            return None;
        }
        let mut position = at + BATCH_HEADER_BYTES;
        let end = at + u64::from(header.bytes);
        let mut frames = 0;
        while position < end {
            let raw = self.bytes.get(position as usize..end as usize)?;
            let frame = FrameHeader::read(raw, self.checksummer, position)?;
            frame.body(raw, self.checksummer, position)?;
            position += frame.frame_bytes();
            frames += 1;
        }
        (position == end && frames == header.frames).then_some(header)
    }

    /// The bytes from `at` onwards. Empty past the end of the file.
    fn from(&self, at: u64) -> &[u8] {
        self.bytes.get(at as usize..).unwrap_or_default()
    }

    fn header(&self, at: u64) -> Option<BatchHeader> {
        BatchHeader::read(self.bytes, at, self.checksummer)
    }

    /// The header of a batch that is known to be synced, so that a wrong bit is not a torn write.
    fn synced_header(&self, at: u64) -> Option<BatchHeader> {
        self.header(at).or_else(|| BatchHeader::corrected(self.bytes, at, self.checksummer))
    }

    /// Finds the first batch header at or after `at` with an ordinal above `expected`.
    fn later_batch(&self, at: u64, expected: u64) -> Option<(u64, BatchHeader)> {
        let blocks = (at..self.bytes.len() as u64).step_by(BLOCK_BYTES as usize);
        blocks.filter_map(|position| Some((position, self.header(position)?))).find(|(_, h)| h.ordinal > expected)
    }

    fn replay_frames(&self, at: u64, header: &BatchHeader, replay: &mut Replay) {
        let mut position = at + BATCH_HEADER_BYTES;
        let end = at + u64::from(header.bytes);
        while position < end {
            let raw = &self.bytes[position as usize..end as usize];
            let Some(frame) = FrameHeader::read(raw, self.checksummer, position) else { return };
            let Some(body) = frame.body(raw, self.checksummer, position) else { return };
            replay.frame(&frame, body, Location { segment: self.number, position });
            position += frame.frame_bytes();
        }
    }

    /// Replays the readable frames between the corrupt batch at `from` and the next batch at `to`. Unreadable bytes
    /// make every group suspect.
    fn salvage(&self, from: u64, to: u64, replay: &mut Replay) {
        let lost = Location { segment: self.number, position: from };
        let header = self.synced_header(from).filter(|header| from + u64::from(header.bytes) <= to);
        let end = header.map_or(to.min(self.bytes.len() as u64), |header| from + u64::from(header.bytes));

        let mut position = from + BATCH_HEADER_BYTES;
        let mut in_gap = false;
        while position < end {
            let raw = &self.bytes[position as usize..end as usize];
            let place = Location { segment: self.number, position };
            let Some(frame) = FrameHeader::read(raw, self.checksummer, position) else {
                if !in_gap && let Some((frame, body)) = FrameHeader::corrected(raw, self.checksummer, position) {
                    replay.corrected_frame(&frame, body, place);
                    position += frame.frame_bytes();
                    continue;
                }
                if header.is_some() && !in_gap {
                    replay.unattributed(lost, "frames in a batch are corrupt");
                }
                in_gap = true;
                position += FRAME_ALIGN;
                continue;
            };

            in_gap = false;
            if let Some(body) = frame.body(raw, self.checksummer, position) {
                replay.frame(&frame, body, place);
            } else if replay.is_salvage
                && let Some(body) = frame.corrected_body(raw, self.checksummer, position)
            {
                replay.corrected_frame(&frame, &body, place);
            } else {
                replay.corrupt_body(&frame, frame.unchecked_body(raw).unwrap_or_default(), place);
            }
            position += frame.frame_bytes();
        }

        if header.is_none() {
            replay.unattributed(lost, "a batch is corrupt");
        }
    }
}
