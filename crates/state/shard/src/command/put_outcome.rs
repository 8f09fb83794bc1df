//! The outcome of each request of a Put, as it is returned and recorded.
//!
//! ```text
//! outcome: version u8 = 1 | request count u16 | requests
//! request: 0                                   too old
//!          1 | item count varint | items
//!          2                                   overlap
//! item:    0 | first counter u64 | records varint | arrival ms u48     accepted
//!          1  closed      2  not found      3  out of range
//!          4 | records varint      accepted, with counter and arrival of the last item of kind 0
//!          5 | position varint | records varint      accepted, likewise but for the counter's position
//! ```
//!
//! All records of an entry share an arrival time, and their counters differ only in position. Item kinds 4 and 5
//! exploit this. Without them a request to a hundred shards would take 1.5 KB in the deduplication table.

use crate::chunk_key::counter;
use crate::codec::{Malformed, Reader, Writer};
use anabranch_types::{Counter, Timestamp};
use bytes::{BufMut, Bytes};

/// The format that this node writes and reads.
pub(crate) const PUT_OUTCOME_VERSION: u8 = 1;
/// The bits of a counter that differ between the records of one entry.
const POSITION: u64 = 0xffff;

/// The outcome for the records of one shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ItemOutcome {
    /// They are in the shard, at consecutive counters.
    Accepted {
        /// The counter of the first one.
        first: Counter,
        /// How many, 1 or more.
        records: u32,
        arrival: Timestamp,
    },
    /// The shard is sealed or has moved. Nothing was written: route them again, under a new request id.
    Closed,
    /// The group has no such shard. Nothing was written.
    NotFound,
    /// A record's hash key is not the shard's. Nothing was written.
    OutOfRange,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RequestOutcome {
    /// Not applied, because it was issued outside the deduplication window (I12).
    TooOld,
    /// Not applied and not recorded, because the group recalls one of its records (I13).
    Overlap,
    /// One outcome per item, in request order. A duplicate gets the recorded outcomes.
    Items(Vec<ItemOutcome>),
}

/// Reads the outcome of a Put: one per request, in the entry's order.
///
/// # Errors
/// [`Malformed`] when `outcome` is not what apply returned for a Put.
pub fn decode_put_outcome(outcome: &Bytes) -> Result<Vec<RequestOutcome>, Malformed> {
    let mut reader = Reader::new(outcome);
    let invalid = reader.malformed("outcome version");
    if reader.u8("outcome version")? != PUT_OUTCOME_VERSION {
        return Err(invalid);
    }
    let requests = reader.u16("request count")?;
    let decoded = (0..requests).map(|_| RequestOutcome::read(&mut reader)).collect::<Result<_, _>>()?;
    reader.end("outcome")?;
    Ok(decoded)
}

impl RequestOutcome {
    pub(crate) fn write(&self, out: &mut Vec<u8>) {
        match self {
            RequestOutcome::TooOld => out.put_u8(0),
            RequestOutcome::Overlap => out.put_u8(2),
            RequestOutcome::Items(items) => {
                out.put_u8(1);
                out.varint(u32::try_from(items.len()).expect("a request has at most 65,535 items"));
                let mut before = None;
                items.iter().for_each(|item| item.write(&mut before, out));
            }
        }
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let invalid = reader.malformed("request outcome");
        match reader.u8("request outcome")? {
            0 => Ok(RequestOutcome::TooOld),
            2 => Ok(RequestOutcome::Overlap),
            1 => {
                let items = reader.varint("item count")?;
                let mut before = None;
                let items = (0..items).map(|_| ItemOutcome::read(&mut before, reader)).collect::<Result<_, _>>()?;
                Ok(RequestOutcome::Items(items))
            }
            _ => Err(invalid),
        }
    }
}

impl ItemOutcome {
    /// `before` has the counter and the arrival of the last item of kind 0.
    fn write(&self, before: &mut Option<(Counter, Timestamp)>, out: &mut Vec<u8>) {
        match *self {
            ItemOutcome::Accepted { first, records, arrival } => match *before {
                Some(same) if same == (first, arrival) => {
                    out.put_u8(4);
                    out.varint(records);
                }
                Some((near, at)) if at == arrival && near.bits() | POSITION == first.bits() | POSITION => {
                    out.put_u8(5);
                    out.varint((first.bits() & POSITION) as u32);
                    out.varint(records);
                }
                Some(_) | None => {
                    out.put_u8(0);
                    out.put_u64(first.bits());
                    out.varint(records);
                    out.timestamp(arrival);
                    *before = Some((first, arrival));
                }
            },
            ItemOutcome::Closed => out.put_u8(1),
            ItemOutcome::NotFound => out.put_u8(2),
            ItemOutcome::OutOfRange => out.put_u8(3),
        }
    }

    fn read(before: &mut Option<(Counter, Timestamp)>, reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let invalid = reader.malformed("item outcome");
        match reader.u8("item outcome")? {
            0 => {
                let first = counter(reader, "first counter")?;
                let records = reader.varint("records")?;
                let arrival = reader.timestamp("arrival")?;
                *before = Some((first, arrival));
                Ok(ItemOutcome::Accepted { first, records, arrival })
            }
            1 => Ok(ItemOutcome::Closed),
            2 => Ok(ItemOutcome::NotFound),
            3 => Ok(ItemOutcome::OutOfRange),
            4 => {
                let (first, arrival) = before.ok_or(invalid)?;
                Ok(ItemOutcome::Accepted { first, records: reader.varint("records")?, arrival })
            }
            5 => {
                let (near, arrival) = before.ok_or(invalid)?;
                let position = u64::from(reader.varint("position")?);
                let first = Counter::from_bits(near.bits() & !POSITION | position).filter(|_| position <= POSITION);
                let first = first.ok_or(invalid)?;
                Ok(ItemOutcome::Accepted { first, records: reader.varint("records")?, arrival })
            }
            _ => Err(invalid),
        }
    }
}

/// Writes the header of a Put's outcome. The outcomes of its `requests` follow.
pub(crate) fn begin(requests: usize) -> Vec<u8> {
    let mut out = vec![PUT_OUTCOME_VERSION];
    out.put_u16(u16::try_from(requests).expect("a Put counts its requests in 16 bits"));
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn item() -> impl Strategy<Value = ItemOutcome> {
        // Make some items share an entry and a time.
        let first = prop_oneof![0u64..1 << 63, 0u64..1 << 16];
        let accepted = (first, any::<u32>(), prop_oneof![0u64..1 << 48, Just(9)]).prop_map(|(first, records, ms)| {
            let first = Counter::from_bits(first).expect("63 bits");
            ItemOutcome::Accepted { first, records, arrival: Timestamp::from_millis(ms) }
        });
        prop_oneof![accepted, Just(ItemOutcome::Closed), Just(ItemOutcome::NotFound), Just(ItemOutcome::OutOfRange)]
    }

    #[test]
    fn each_further_shard_at_the_same_counter_takes_two_bytes() {
        let (first, arrival) = (Counter::new(0, 7, 0), Timestamp::from_millis(9));
        let request = RequestOutcome::Items(vec![ItemOutcome::Accepted { first, records: 5, arrival }; 100]);
        let mut out = begin(1);
        let begun = out.len();
        request.write(&mut out);
        assert_eq!(out.len() - begun, 2 + 16 + 99 * 2);
        assert_eq!(decode_put_outcome(&out.into()), Ok(vec![request]));
        let of_no_entry = [&begin(1)[..], &[1, 1, 4, 5]].concat();
        assert!(decode_put_outcome(&of_no_entry.into()).is_err());
    }

    #[test]
    fn each_further_shard_at_another_position_takes_three_bytes() {
        let arrival = Timestamp::from_millis(9);
        let behind = |position| ItemOutcome::Accepted { first: Counter::new(0, 7, position), records: 5, arrival };
        let request = RequestOutcome::Items((0..100).map(behind).collect());
        let mut out = begin(1);
        let begun = out.len();
        request.write(&mut out);
        assert_eq!(out.len() - begun, 2 + 16 + 99 * 3);
        assert_eq!(decode_put_outcome(&out.into()), Ok(vec![request]));
    }

    proptest! {
        #[test]
        fn outcomes_round_trip_and_every_truncation_is_rejected(
            requests in prop::collection::vec(prop::option::of(prop::collection::vec(item(), 0..5)), 0..5),
        ) {
            let requests: Vec<_> =
                requests.into_iter().map(|items| items.map_or(RequestOutcome::TooOld, RequestOutcome::Items)).collect();
            let mut out = begin(requests.len());
            requests.iter().for_each(|request| request.write(&mut out));
            let out = Bytes::from(out);
            for cut in 0..out.len() {
                prop_assert!(decode_put_outcome(&out.slice(..cut)).is_err());
            }
            prop_assert_eq!(decode_put_outcome(&out), Ok(requests));
        }
    }
}
