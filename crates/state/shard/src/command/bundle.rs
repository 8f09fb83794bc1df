//! A bundle: the chunks of one request, compressed as one frame. Small chunks shrink little by themselves.
//!
//! Only the forward and the log carry it. The store gets the chunks, so no stored value has records of two shards.
//!
//! ```text
//! kind u8 = 7 | version u8 = 4 | expanded length u32 | put length u32 | put | Zstandard frames
//! ```
//!
//! The inner Put has an earlier version. Each of its chunks of length 0 stands for the next chunk in the frames.

use crate::codec::{Malformed, Reader};
use crate::command::put::Put;
use crate::command::put_chunks::PutChunks;
use crate::command::{BUNDLES_VERSION, PUT, VERSION};
use anabranch_types::{CompressedRecords, expand_frames, write_frame};
use bytes::{Buf, BufMut, Bytes};
use std::sync::Arc;

/// The most bytes that the frames of a command may hold. A leader's batches are far smaller.
const COMMAND_PLAIN_BYTES_MAX: usize = 16 << 20;

/// A frame that this node has created or expanded, so every replica can expand it.
#[derive(Debug, PartialEq, Eq)]
pub struct Bundle {
    frame: Bytes,
    plain_bytes: usize,
    is_received: bool,
}

/// The place of an item's chunks in a bundle. Chunks that are encrypted or divided are new, and have none.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct BundlePlace {
    bundle: Arc<Bundle>,
    offset: usize,
}

impl Bundle {
    /// The most bytes of chunks in a bundle. It is part of the peer protocol.
    pub const PLAIN_BYTES_MAX: usize = 1 << 20;
    /// The bytes of a command before its inner Put.
    pub const HEADER_BYTES: usize = 10;

    /// Bundles `items`, if they fit and shrink. Every node of the cluster must know that format.
    pub fn compress(items: &mut [&mut PutChunks]) {
        let slices: Vec<&[u8]> = items.iter().map(|item| &item.bytes()[..]).collect();
        if slices.iter().map(|slice| slice.len()).sum::<usize>() > Self::PLAIN_BYTES_MAX {
            return;
        }

        let plain = slices.concat();
        let mut frame = Vec::new();
        if CompressedRecords::may_shrink(&plain) && write_frame(&plain, &mut frame) {
            frame.shrink_to_fit();
            Bundle { frame: frame.into(), plain_bytes: plain.len(), is_received: false }.attach(items);
        }
    }

    /// Expands the frame of another node. Returns the bytes of all items with it.
    ///
    /// # Errors
    /// [`Malformed`] if `plain_bytes` exceeds the limit, or the frame does not hold exactly that many.
    pub fn expand(frame: &[u8], plain_bytes: usize) -> Result<(Self, Bytes), Malformed> {
        let mut plain = Vec::new();
        if plain_bytes > Self::PLAIN_BYTES_MAX || expand_frames(frame, plain_bytes, &mut plain).is_err() {
            return Err(Malformed { what: "frame", at: 0 });
        }
        // A slice would keep the connection's whole read buffer in memory while the group is stalled.
        Ok((Bundle { frame: Bytes::copy_from_slice(frame), plain_bytes, is_received: true }, plain.into()))
    }

    /// Records that the bytes of `items`, in order, are the content of this bundle.
    pub fn attach(self, items: &mut [&mut PutChunks]) {
        let bundle = Arc::new(self);
        let mut offset = 0;
        for item in items {
            item.place = Some(BundlePlace { bundle: Arc::clone(&bundle), offset });
            offset += item.bytes().len();
        }
    }

    /// The bundle that holds exactly `items`. A request that has changed has none, so it never sends former records.
    pub fn of<'a>(items: impl Iterator<Item = &'a PutChunks>) -> Option<&'a Arc<Bundle>> {
        let mut items = items.peekable();
        let bundle = &items.peek().copied()?.place.as_ref()?.bundle;
        let mut offset = 0;
        for item in items {
            item.place.as_ref().filter(|place| Arc::ptr_eq(&place.bundle, bundle) && place.offset == offset)?;
            offset += item.bytes().len();
        }
        (offset == bundle.plain_bytes).then_some(bundle)
    }

    pub fn frame(&self) -> &Bytes {
        &self.frame
    }

    /// The memory that [`Bundle::expand`] has allocated for the chunks, if another node created the bundle.
    pub fn received_bytes(&self) -> Option<usize> {
        self.is_received.then_some(self.plain_bytes)
    }
}

/// The command of `put`, whose chunks of length 0 are in `bundles`.
pub(super) fn write(put: &[u8], bundles: &[Arc<Bundle>]) -> Bytes {
    let plain_bytes: usize = bundles.iter().map(|bundle| bundle.plain_bytes).sum();
    assert!(plain_bytes <= COMMAND_PLAIN_BYTES_MAX, "no replica would expand bundles of {plain_bytes} bytes");
    let frame_bytes: usize = bundles.iter().map(|bundle| bundle.frame.len()).sum();

    let mut out = Vec::with_capacity(Bundle::HEADER_BYTES + put.len() + frame_bytes);
    out.put_slice(&[PUT, BUNDLES_VERSION]);
    out.put_u32(plain_bytes as u32);
    out.put_u32(u32::try_from(put.len()).expect("an entry is far below 4 GiB"));
    out.put_slice(put);
    bundles.iter().for_each(|bundle| out.put_slice(&bundle.frame));
    out.into()
}

/// The size of the buffer that [`read`] allocates. `None` for any other command.
pub(super) fn expanded_bytes(command: &[u8]) -> Option<usize> {
    let mut lengths = command.strip_prefix(&[PUT, BUNDLES_VERSION])?.get(..8)?;
    Some(lengths.get_u32() as usize + lengths.get_u32() as usize)
}

/// Reads the body that follows kind and version. All chunks are slices of one new buffer, so none pins the command.
pub(super) fn read(reader: &mut Reader<'_>) -> Result<Put, Malformed> {
    let too_long = reader.malformed("expanded length");
    let plain_bytes = reader.u32("expanded length")? as usize;
    if plain_bytes > COMMAND_PLAIN_BYTES_MAX {
        return Err(too_long);
    }
    let put_bytes = reader.u32("put length")? as usize;
    let not_a_put = reader.malformed("inner put");
    let put = reader.take(put_bytes, "inner put")?;
    let &[PUT, version @ VERSION..BUNDLES_VERSION, ..] = put else { return Err(not_a_put) };

    let invalid = reader.malformed("frames");
    let mut buffer = Vec::with_capacity(put_bytes + plain_bytes);
    buffer.extend_from_slice(put);
    expand_frames(reader.rest(), plain_bytes, &mut buffer).map_err(|_| invalid)?;
    let buffer = Bytes::from(buffer);

    let body = buffer.slice(2..put_bytes);
    let chunks = buffer.slice(put_bytes..);
    let mut body = Reader::new(&body);
    let put = Put::read(&mut body, version, Reader::new(&chunks))?;
    body.end("end of inner put")?;
    Ok(put)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Command, PutBuilder, PutRecordRef, ReceiptLimits, ShardNo};
    use anabranch_types::{HashKey, RecordId, RequestId, Timestamp, WriterId};
    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    /// One item of two records per length.
    fn items(lengths: &[usize], is_bundled: bool) -> Vec<PutChunks> {
        let pack = |length: &usize| {
            let data = vec![*length as u8; *length];
            let record = PutRecordRef { hash_key: HashKey(7), partition_key: Some(&b"key"[..]), data: &data };
            PutChunks::pack([record; 2].into_iter())
        };
        let mut items: Vec<PutChunks> = lengths.iter().map(pack).collect();
        if is_bundled {
            Bundle::compress(&mut Vec::from_iter(&mut items));
        }
        items
    }

    fn command(version: u8, requests: &[Vec<PutChunks>]) -> Bytes {
        let mut builder = match version {
            1 => PutBuilder::new(Timestamp::EPOCH, 0),
            2 => PutBuilder::with_ids(Timestamp::EPOCH, 0, ReceiptLimits::default()),
            _ => PutBuilder::with_future_floor(Timestamp::EPOCH, 0, ReceiptLimits::default()),
        };
        let numbers = [4, 9].into_iter().filter(|_| version > 1);
        let ids = Vec::from_iter(numbers.map(|number| RecordId { writer: WriterId(1), number, settled_below: 0 }));
        for (id, items) in (0..).zip(requests) {
            builder.begin_request(RequestId(id), Timestamp::EPOCH, 2 * items.len() as u32).expect("they fit");
            builder.push_items((0..).zip(items).map(|(shard, chunks)| (ShardNo(shard), &ids[..], chunks)));
        }
        builder.finish()
    }

    #[test]
    fn only_the_unchanged_items_of_a_request_have_its_bundle() {
        let own = items(&[600; 3], true);
        let other = items(&[600; 3], true);
        let divided = own[1].keep(|position| position == 0).expect("they are plain");
        assert!(Bundle::of(own.iter()).is_some());
        assert!(Bundle::of(own[1..].iter()).is_none() && Bundle::of(own[..2].iter()).is_none());
        assert!(Bundle::of(own.iter().rev()).is_none());
        for middle in [&other[1], &divided] {
            assert!(Bundle::of([&own[0], middle, &own[2]].into_iter()).is_none());
        }
    }

    #[test]
    fn too_few_and_too_many_bytes_are_not_bundled() {
        for length in [100, 300_000] {
            assert_eq!(command(1, &[items(&[length; 2], true)])[..2], [PUT, VERSION]);
        }
    }

    #[test]
    fn a_frame_that_exceeds_the_limit_is_not_expanded() {
        for (length, is_valid) in [(Bundle::PLAIN_BYTES_MAX, true), (Bundle::PLAIN_BYTES_MAX + 1, false)] {
            let mut frame = Vec::new();
            assert!(write_frame(&vec![0; length], &mut frame));
            assert_eq!(Bundle::expand(&frame, length).is_ok(), is_valid);
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 128, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn bundles_change_nothing_in_a_decoded_put(
            version in 1..4_u8, requests in vec((vec(600..40_000_usize, 2..6), any::<bool>()), 1..5),
        ) {
            let plain = Vec::from_iter(requests.iter().map(|(lengths, _)| items(lengths, false)));
            let mixed = Vec::from_iter(requests.iter().map(|(lengths, is_bundled)| items(lengths, *is_bundled)));
            let plain = command(version, &plain);
            let mixed = command(version, &mixed);
            prop_assert_eq!(mixed.len() < plain.len(), requests.iter().any(|(_, is_bundled)| *is_bundled));
            prop_assert!(Command::is_put(&mixed) && expanded_bytes(&mixed).unwrap_or(mixed.len()) >= plain.len());
            prop_assert!(Command::decode(1, &mixed)? == Command::decode(1, &plain)?);
        }

        #[test]
        fn a_command_of_another_length_is_rejected_and_a_changed_one_never_panics(at: prop::sample::Index, byte: u8) {
            let bytes = command(2, &[items(&[600, 700], true), items(&[800, 900], true)]);
            let at = at.index(bytes.len());
            prop_assert!(Command::decode(1, &bytes.slice(..at)).is_err());
            prop_assert!(Command::decode(1, &[&bytes[..], &[byte]].concat().into()).is_err());
            let mut changed = bytes.to_vec();
            changed[at] = byte;
            let _ = Command::decode(1, &changed.into());
        }
    }
}
