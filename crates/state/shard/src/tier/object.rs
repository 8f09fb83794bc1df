//! An object of the tier: consecutive chunks of one shard, in pages that can be read separately.
//!
//! ```text
//! header: "ANBT" | version u8 = 1 | cluster u128 | uid u64 | shard id u32 | generation u8 | number u64
//!   | previous record | earlier bytes u64 | page count u8 | pages | crc32c u32
//! page:   last counter u64 | last arrival ms u48 | kind u8 | stored bytes u32 | list bytes u32 | crc32c u32
//! ```
//!
//! The bodies of the pages follow the header. Each is a list of chunks (see stored_chunk.rs).

use super::row::read_list;
use super::{Target, counter_after, read_mark, write_mark};
use crate::chunk::{is_compressed, is_encrypted, plain_chunk_bytes};
use crate::codec::{Malformed, Reader};
use crate::group_state::shard::{read_cut, write_cut};
use crate::stored_chunk::StoredChunk;
use anabranch_types::{ClusterId, Counter, RecordMark, ShardId, StreamUid, expand_frames};
use bytes::{BufMut, Bytes};
use std::ops::Range;

/// One read of so many bytes gets any header.
pub const HEADER_BYTES_MAX: u64 = 4 << 10;
const PAGES_MAX: usize = 128;
/// A page ends once its chunks have this size before compression. A small read fetches a whole page, so pages are about
/// as small as the header of the largest object permits.
const PAGE_BYTES: usize = 160 << 10;
/// The same for an object with so many gaps that its header cannot hold small pages.
const LARGE_PAGE_BYTES: usize = 1 << 20;
/// The weight of the pages that one request reads: 2 MiB of chunks, of which the last page may have only a few.
const RUN_WEIGHT_MAX: usize = (2 << 20) + PAGE_BYTES;
/// Above a page with the largest record.
const LIST_BYTES_MAX: u32 = 16 << 20;
const MAGIC: u32 = u32::from_be_bytes(*b"ANBT");
const VERSION: u8 = 1;
const ZSTD_LEVEL: i32 = 1;

/// Identifies an object. It names no group, so a split of the group changes nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ObjectName {
    pub cluster: ClusterId,
    pub stream: StreamUid,
    pub shard: ShardId,
    pub number: u64,
    /// The recovery generation of the group that wrote it.
    pub generation: u8,
}

impl ObjectName {
    pub fn key(&self) -> String {
        format!("{}/{:012}", self.folder(), self.number)
    }

    /// Whether `text` has the form of a key.
    pub fn is_key(text: &str) -> bool {
        let mut numbers = text.split('/').skip(1);
        numbers.clone().count() == 4 && numbers.all(|part| part.parse::<u64>().is_ok())
    }

    /// The folder of the shard's objects of this generation.
    pub fn folder(&self) -> String {
        format!("{}/{}", tier_folder(self.cluster, self.stream, Some(self.shard)), self.generation)
    }
}

/// The folder with all objects of a stream, or of one of its shards.
pub fn tier_folder(cluster: ClusterId, stream: StreamUid, shard: Option<ShardId>) -> String {
    let folder = format!("{:032x}/{}", cluster.0, stream.0);
    shard.map_or(folder.clone(), |shard| format!("{folder}/{}", shard.0))
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PageKind {
    List = 0,
    Zstandard = 1,
    /// Records that no replica could read. It has no body.
    Gap = 2,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct PageEntry {
    last: RecordMark,
    kind: PageKind,
    stored_bytes: u32,
    list_bytes: u32,
    checksum: u32,
}

/// An object has every record after `previous` and through its last one that was visible during its upload.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObjectHeader {
    pub name: ObjectName,
    /// The last record of the object before it.
    pub previous: Option<RecordMark>,
    /// The bytes of all earlier objects of the shard, before compression.
    pub earlier_bytes: u64,
    /// At least one, in order.
    pages: Vec<PageEntry>,
}

/// Locates a page, and has what is needed to check it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Page {
    pub object: ObjectName,
    /// The last record before it.
    pub previous: Option<RecordMark>,
    /// If set, `previous` has a later record's arrival time, because its own is unknown.
    pub follows_gap: bool,
    offset: u64,
    entry: PageEntry,
}

impl ObjectHeader {
    pub fn last(&self) -> RecordMark {
        self.pages.last().expect("an object has a page").last
    }

    pub fn pages(&self) -> impl Iterator<Item = Page> + '_ {
        let mut offset = self.encode().len() as u64;
        let mut previous = self.previous;
        let mut follows_gap = false;
        self.pages.iter().map(move |entry| {
            let page = Page { object: self.name, previous, follows_gap, offset, entry: *entry };
            offset += u64::from(entry.stored_bytes);
            previous = Some(entry.last);
            follows_gap = page.is_gap();
            page
        })
    }

    /// The page with the record of `target`, unless that is in a later object.
    pub fn page_of(&self, target: Target) -> Option<Page> {
        self.pages().find(|page| target.is_reached_by(page.last()))
    }

    /// The adjacent pages from `first` on that one request may read. A gap is alone in its run.
    pub fn run_from(&self, first: Page) -> Vec<Page> {
        let mut weight = first.weight();
        let later = self.pages().skip_while(|page| *page != first).skip(1).take_while(|page| {
            weight += page.weight();
            weight <= RUN_WEIGHT_MAX && !first.is_gap() && !page.is_gap()
        });
        std::iter::once(first).chain(later).collect()
    }

    fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        out.put_u32(MAGIC);
        out.put_u8(VERSION);
        out.put_u128(self.name.cluster.0);
        out.put_u64(self.name.stream.0);
        out.put_u32(self.name.shard.0);
        out.put_u8(self.name.generation);
        out.put_u64(self.name.number);
        write_mark(&mut out, self.previous);
        out.put_u64(self.earlier_bytes);
        out.put_u8(self.pages.len() as u8);
        for page in &self.pages {
            write_cut(&mut out, page.last);
            out.put_u8(page.kind as u8);
            out.put_u32(page.stored_bytes);
            out.put_u32(page.list_bytes);
            out.put_u32(page.checksum);
        }
        out.put_u32(checksum(&out));
        out
    }

    /// Reads the header at the start of `bytes`.
    ///
    /// # Errors
    /// [`Malformed`] if it is corrupt, has a newer version, or is not that of `name`.
    pub fn decode(name: ObjectName, bytes: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::of_slice(bytes);
        if reader.u32("object header")? != MAGIC || reader.u8("object version")? != VERSION {
            return Err(Malformed { what: "object signature or version", at: 0 });
        }

        let found = ObjectName {
            cluster: ClusterId(reader.u128("cluster")?),
            stream: StreamUid(reader.u64("stream uid")?),
            shard: ShardId(reader.u32("shard id")?),
            generation: reader.u8("generation")?,
            number: reader.u64("object number")?,
        };
        let previous = read_mark(&mut reader, "previous record")?;
        let earlier_bytes = reader.u64("earlier bytes")?;
        let header = ObjectHeader { name: found, previous, earlier_bytes, pages: read_list(&mut reader, read_page)? };

        // The encoding ends with the checksum.
        if header.pages.is_empty() || !bytes.starts_with(&header.encode()) {
            return Err(reader.malformed("header checksum"));
        }
        if found != name {
            return Err(Malformed { what: "object name (it is that of another object)", at: 5 });
        }
        Ok(header)
    }
}

fn read_page(reader: &mut Reader<'_>) -> Result<PageEntry, Malformed> {
    let invalid = reader.malformed("page");
    let last = read_cut(reader)?;
    let kind = match reader.u8("page kind")? {
        0 => PageKind::List,
        1 => PageKind::Zstandard,
        2 => PageKind::Gap,
        _ => return Err(invalid),
    };
    let page = PageEntry {
        last,
        kind,
        stored_bytes: reader.u32("stored bytes")?,
        list_bytes: reader.u32("list bytes")?,
        checksum: reader.u32("page checksum")?,
    };
    if page.stored_bytes <= page.list_bytes && page.list_bytes <= LIST_BYTES_MAX { Ok(page) } else { Err(invalid) }
}

impl Page {
    pub fn last(&self) -> RecordMark {
        self.entry.last
    }

    pub fn counters(&self) -> Range<Counter> {
        counter_after(self.previous)..self.last().counter.next()
    }

    /// Whether no replica could read its records during the upload.
    pub fn is_gap(&self) -> bool {
        self.entry.kind == PageKind::Gap
    }

    /// Where its body is in the object. The range can be empty.
    pub fn stored(&self) -> Range<u64> {
        self.offset..self.offset + u64::from(self.entry.stored_bytes)
    }

    /// The memory that its chunks take.
    pub fn list_bytes(&self) -> usize {
        self.entry.list_bytes as usize
    }

    /// Estimates the bytes of its chunks before compression, which the header lacks.
    pub fn weight(&self) -> usize {
        self.list_bytes().max(PAGE_BYTES)
    }

    /// Reads the chunks from the bytes of [`Page::stored`].
    ///
    /// # Errors
    /// [`Malformed`] if they are not those that the header describes.
    pub fn decode(&self, stored: Bytes) -> Result<Vec<StoredChunk>, Malformed> {
        let invalid = |what| Malformed { what, at: self.offset as usize };
        if stored.len() != self.entry.stored_bytes as usize || checksum(&stored) != self.entry.checksum {
            return Err(invalid("page (its length or checksum differs)"));
        }
        if self.entry.kind != PageKind::Zstandard {
            return StoredChunk::read_list(&stored);
        }
        let mut list = Vec::new();
        expand_frames(&stored, self.list_bytes(), &mut list).map_err(|_| invalid("compressed page"))?;
        StoredChunk::read_list(&list.into())
    }
}

/// Builds an object from a shard's chunks, in order.
pub struct ObjectBuilder {
    header: ObjectHeader,
    body: Vec<u8>,
    plain_bytes: u64,
    /// The gaps and the lists of chunks that were added. Each needs at least one page.
    parts: usize,
    /// The last counter of a gap whose arrival time is not known yet.
    gap: Option<Counter>,
}

/// The bytes to upload.
#[derive(Debug, Clone)]
pub struct BuiltObject {
    pub header: ObjectHeader,
    pub bytes: Bytes,
    /// The bytes of its chunks before compression.
    pub plain_bytes: u64,
}

impl ObjectBuilder {
    pub fn new(name: ObjectName, previous: Option<RecordMark>, earlier_bytes: u64) -> Self {
        let header = ObjectHeader { name, previous, earlier_bytes, pages: Vec::new() };
        ObjectBuilder { header, body: Vec::new(), plain_bytes: 0, parts: 0, gap: None }
    }

    /// The last record, if the object can end here, and has `bytes` or needs half the pages that a header holds. The other
    /// half is for a replica that completes the same range and meets more corruption.
    pub fn full_at(&self, bytes: u64) -> Option<RecordMark> {
        let is_full = self.plain_bytes >= bytes || self.parts >= PAGES_MAX / 2;
        self.header.pages.last().filter(|_| is_full && self.gap.is_none()).map(|page| page.last)
    }

    /// Adds `chunks` as new pages. No chunk is divided.
    pub fn add(&mut self, chunks: &[StoredChunk]) {
        let Some(first) = chunks.first() else { return };
        self.end_gap(RecordMark { counter: first.first.previous(), arrival: first.arrival });
        self.plain_bytes += chunks.iter().map(|chunk| plain_chunk_bytes(&chunk.value) as u64).sum::<u64>();
        self.parts += 1;
        self.add_pages(chunks, PAGE_BYTES);
    }

    fn add_pages(&mut self, chunks: &[StoredChunk], page_bytes: usize) {
        let mut start = 0;
        let mut bytes = 0;
        for (nth, chunk) in chunks.iter().enumerate() {
            bytes += plain_chunk_bytes(&chunk.value);
            if bytes >= page_bytes {
                self.add_page(&chunks[start..=nth]);
                start = nth + 1;
                bytes = 0;
            }
        }
        self.add_page(&chunks[start..]);
    }

    fn add_page(&mut self, chunks: &[StoredChunk]) {
        let Some(last) = chunks.last() else { return };
        let mut list = Vec::new();
        let mut compressible_bytes = 0;
        for chunk in chunks {
            chunk.write(&mut list);
            if !is_compressed(&chunk.value) && !is_encrypted(&chunk.value) {
                compressible_bytes += chunk.value.len();
            }
        }

        // A gateway does not compress small chunks, but many of them together shrink.
        let compressed = (compressible_bytes * 2 > list.len()).then(|| zstd::bulk::compress(&list, ZSTD_LEVEL).ok());
        let last = RecordMark { counter: last.last, arrival: last.arrival };
        match compressed.flatten().filter(|frame| frame.len() < list.len() - list.len() / 8) {
            Some(frame) => self.push(last, PageKind::Zstandard, &frame, list.len()),
            None => self.push(last, PageKind::List, &list, list.len()),
        }
    }

    /// Records that no replica can read the records through `last`.
    pub fn add_gap(&mut self, last: Counter) {
        self.gap = Some(last);
    }

    /// A gap gets the arrival time of the next record, so that a search by time never passes over it.
    fn end_gap(&mut self, limit: RecordMark) {
        if let Some(counter) = self.gap.take() {
            self.parts += 1;
            self.push(RecordMark { counter: counter.min(limit.counter), ..limit }, PageKind::Gap, &[], 0);
        }
    }

    fn push(&mut self, last: RecordMark, kind: PageKind, stored: &[u8], list_bytes: usize) {
        self.body.extend_from_slice(stored);
        self.header.pages.push(PageEntry {
            last,
            kind,
            stored_bytes: stored.len() as u32,
            list_bytes: list_bytes as u32,
            checksum: checksum(stored),
        });
    }

    fn enlarge_pages(&mut self) {
        let pages = Vec::from_iter(self.header.pages());
        let mut body = Bytes::from(std::mem::take(&mut self.body));
        self.header.pages.clear();
        let mut chunks = Vec::new();
        for page in pages {
            chunks.extend(page.decode(body.split_to(page.entry.stored_bytes as usize)).expect("it was just encoded"));
            if page.is_gap() {
                self.add_pages(&std::mem::take(&mut chunks), LARGE_PAGE_BYTES);
                self.header.pages.push(page.entry);
            }
        }
        self.add_pages(&chunks, LARGE_PAGE_BYTES);
    }

    /// Ends the object at `last`, which may have expired. `None` if the header cannot hold its pages.
    pub fn finish(mut self, last: RecordMark) -> Option<BuiltObject> {
        self.end_gap(last);
        if self.header.pages.len() >= PAGES_MAX {
            self.enlarge_pages();
        }
        if self.header.pages.last().is_none_or(|page| page.last.counter < last.counter) {
            self.push(last, PageKind::List, &[], 0);
        }
        if self.header.pages.len() > PAGES_MAX {
            return None;
        }
        self.body.splice(0..0, self.header.encode());
        self.body.shrink_to_fit();
        Some(BuiltObject { header: self.header, bytes: self.body.into(), plain_bytes: self.plain_bytes })
    }
}

fn checksum(bytes: &[u8]) -> u32 {
    crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32Iscsi, bytes) as u32
}
