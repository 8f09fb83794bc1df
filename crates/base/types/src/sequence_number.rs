//! Sequence numbers: 186 bits in the layout that the KCL parses.
//!
//! Most significant first (Source: recorded behaviour of the service, confirmed by the KCL's
//! `SequenceNumberValidator`):
//!
//! ```text
//! bits  185..184  2   layout, always 2
//!       183..148 36   shard create time, seconds
//!       147..144  4   shard index, low nibble
//!       143..80  64   counter (top bit 0)
//!        79..72   8   0
//!        71..36  36   record arrival time, seconds
//!        35..4   32   shard index
//!         3..0    4   version, always 2
//! ```
//!
//! The counter is `recovery generation (7) | log index (40) | position (16)`. It alone orders
//! the records of a shard; the create time orders a child after its parents.

use crate::shard_id::ShardId;
use crate::timestamp::Timestamp;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::sync::Arc;

const MASK_36: u64 = (1 << 36) - 1;
/// Layout 0 numbers have a creation time before this second. Source: recorded behaviour of the service.
const LAYOUT_0_CREATED_S_END: u64 = 16_025_175_000;

/// Orders the records of one shard. 63 bits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub struct Counter(u64);

impl Counter {
    /// Before every record.
    pub const ZERO: Counter = Counter(0);
    /// The counter of a closed shard's ending sequence number. No record has it.
    pub const END: Counter = Counter((1 << 63) - 1);
    /// Log indexes have 40 bits.
    pub const LOG_INDEX_MAX: u64 = (1 << 40) - 1;
    /// Recovery generations have 7 bits.
    pub const GENERATION_MAX: u8 = (1 << 7) - 1;

    /// The counter of the record at `position` among its shard's records in the log entry at `log_index`.
    ///
    /// # Panics
    /// If `log_index` exceeds 40 bits or `generation` exceeds 7, since numbers would then repeat. A group rejects
    /// puts well before that.
    pub fn new(generation: u8, log_index: u64, position: u16) -> Self {
        assert!(generation <= Self::GENERATION_MAX, "recovery generation {generation} needs more than 7 bits");
        assert!(log_index <= Self::LOG_INDEX_MAX, "log index {log_index} needs more than 40 bits");
        Counter(u64::from(generation) << 56 | log_index << 16 | u64::from(position))
    }

    /// The counter as stored in keys.
    pub const fn from_bits(bits: u64) -> Option<Self> {
        if bits >> 63 == 0 { Some(Counter(bits)) } else { None }
    }

    /// 63 bits, the top bit 0.
    pub const fn bits(self) -> u64 {
        self.0
    }

    pub const fn log_index(self) -> u64 {
        self.0 >> 16 & Self::LOG_INDEX_MAX
    }

    /// The next counter, saturating at [`Counter::END`].
    pub const fn next(self) -> Counter {
        if self.0 >= Self::END.0 { Counter::END } else { Counter(self.0 + 1) }
    }

    /// The previous counter, saturating at [`Counter::ZERO`].
    pub const fn previous(self) -> Counter {
        Counter(self.0.saturating_sub(1))
    }
}

/// The part that all sequence numbers of a shard share: its creation time and id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ShardEpoch {
    /// Seconds since the Unix epoch, in 36 bits. Later than that of the shard's parents.
    pub created_s: u64,
    /// The shard.
    pub shard: ShardId,
}

/// A record's sequence number. Ordered like its decimal form.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct SequenceNumber {
    /// The shard's part.
    pub epoch: ShardEpoch,
    /// The part that orders the shard's records.
    pub counter: Counter,
    /// When the record arrived, whole seconds.
    pub arrival_s: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("not a sequence number")]
pub struct InvalidSequenceNumber;

impl SequenceNumber {
    pub fn of_record(epoch: ShardEpoch, counter: Counter, arrival: Timestamp) -> Self {
        SequenceNumber { epoch, counter, arrival_s: arrival.as_secs() & MASK_36 }
    }

    /// The part that all numbers of a shard share. A record adds its counter times 2^80, and its arrival second times
    /// 2^36.
    pub fn base(epoch: ShardEpoch) -> Self {
        SequenceNumber { epoch, counter: Counter::ZERO, arrival_s: 0 }
    }

    /// A shard's StartingSequenceNumber: below every record's.
    pub fn starting(epoch: ShardEpoch) -> Self {
        SequenceNumber { epoch, counter: Counter::ZERO, arrival_s: epoch.created_s & MASK_36 }
    }

    /// A closed shard's EndingSequenceNumber: above every record's.
    pub fn ending(epoch: ShardEpoch, closed: Timestamp) -> Self {
        SequenceNumber { epoch, counter: Counter::END, arrival_s: closed.as_secs() & MASK_36 }
    }

    /// A number above this one and below that of every later record. No record has it, because its arrival time is the
    /// highest possible.
    pub fn just_after(self) -> Self {
        SequenceNumber { arrival_s: MASK_36, ..self }
    }

    /// Whether this number comes from [`SequenceNumber::just_after`].
    pub fn is_between_records(self) -> bool {
        self.arrival_s == MASK_36
    }

    /// A time before which every record up to this number arrived. Only a restored disk, which issues counters again,
    /// puts a later record at or below it.
    ///
    /// `None` for a number that may belong to no record. Those have the highest time, or at most the shard's own.
    pub fn arrived_before(self) -> Option<Timestamp> {
        let is_dated = self.arrival_s > self.epoch.created_s && !self.is_between_records();
        is_dated.then(|| Timestamp::from_millis((self.arrival_s + 1) * 1_000))
    }

    /// Parses the decimal form.
    ///
    /// # Errors
    /// [`InvalidSequenceNumber`] if the text is not decimal, has another layout, or its two copies of the shard index
    /// differ.
    pub fn parse(text: &str) -> Result<Self, InvalidSequenceNumber> {
        let (hi, lo) = read_halves(text)?;
        Self::from_halves(hi, lo)
    }

    /// Parses a lower bound for a new sequence number. Returns `None` for an earlier layout, since all new numbers are
    /// higher. That includes 0, with which many producers start.
    ///
    /// # Errors
    /// [`InvalidSequenceNumber`] if the text is not decimal or matches no layout.
    pub fn parse_minimum(text: &str) -> Result<Option<Self>, InvalidSequenceNumber> {
        let (hi, lo) = read_halves(text)?;
        if has_earlier_layout(hi, lo) { Ok(None) } else { Self::from_halves(hi, lo).map(Some) }
    }

    fn from_halves(hi: u64, lo: u128) -> Result<Self, InvalidSequenceNumber> {
        let created_s = hi >> 20 & MASK_36;
        let nibble = (hi >> 16 & 0xf) as u32;
        let counter_bits = (hi & 0xffff) << 48 | (lo >> 80) as u64;
        let arrival_s = (lo >> 36) as u64 & MASK_36;
        let shard = (lo >> 4) as u32;
        let well_formed =
            hi >> 56 == 2 && lo >> 72 & 0xff == 0 && lo & 0xf == 2 && nibble == shard & 0xf && shard >> 31 == 0;
        match Counter::from_bits(counter_bits) {
            Some(counter) if well_formed => {
                Ok(SequenceNumber { epoch: ShardEpoch { created_s, shard: ShardId(shard) }, counter, arrival_s })
            }
            _ => Err(InvalidSequenceNumber),
        }
    }

    /// The number's upper 58 bits (185..128) and its lower 128.
    fn halves(&self) -> (u64, u128) {
        let counter = self.counter.bits();
        let shard = self.epoch.shard.0;
        let hi = 2 << 56 | (self.epoch.created_s & MASK_36) << 20 | u64::from(shard & 0xf) << 16 | counter >> 48;
        let lo = u128::from(counter & 0xffff_ffff_ffff) << 80
            | u128::from(self.arrival_s) << 36
            | u128::from(shard) << 4
            | 2;
        (hi, lo)
    }

    fn with_decimal<T>(&self, read: impl FnOnce(&str) -> T) -> T {
        let (hi, lo) = self.halves();
        // Long division in base 10^19. The number is below 3 * 2^184, so each quotient fits a u64.
        let (upper, rest) = divide(hi, (lo >> 64) as u64);
        let (lower, last) = divide(rest, lo as u64);
        let (first, middle) = divide(upper, lower);

        // The top bits are 10, so the number always has 56 digits.
        let mut digits = [0; 56];
        write_digits(&mut digits[..18], first);
        write_digits(&mut digits[18..37], middle);
        write_digits(&mut digits[37..], last);
        read(std::str::from_utf8(&digits).expect("digits are ASCII"))
    }
}

impl PartialOrd for SequenceNumber {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for SequenceNumber {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        self.halves().cmp(&other.halves())
    }
}

impl fmt::Display for SequenceNumber {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.with_decimal(|text| f.write_str(text))
    }
}

/// The decimal form, in one allocation. Clients need it for every record.
impl From<SequenceNumber> for Arc<str> {
    fn from(number: SequenceNumber) -> Self {
        number.with_decimal(|text| text.into())
    }
}

/// Fills `digits` with the decimal form of `value`, after leading zeros.
fn write_digits(digits: &mut [u8], mut value: u64) {
    // Each division waits for the previous one, so pairs take half the time of single digits.
    for place in digits.rchunks_mut(2) {
        let pair = (value % 100) as u8;
        place.copy_from_slice(&[b'0' + pair / 10, b'0' + pair % 10][2 - place.len()..]);
        value /= 100;
    }
}

/// Divides `high * 2^64 + low` by 10^19. Returns the quotient and remainder.
fn divide(high: u64, low: u64) -> (u64, u64) {
    let value = u128::from(high) << 64 | u128::from(low);
    ((value / TEN_19) as u64, (value % TEN_19) as u64)
}

const TEN_19: u128 = 10_000_000_000_000_000_000;

/// Whether the number has a layout that Kinesis used earlier. Source: recorded behaviour of the service.
///
/// ```text
/// layout 0  bits 185..128 are 0, 123..88 the create time in seconds
/// layout 1  bits 185..184 are 2, 3..0 are 1
/// ```
fn has_earlier_layout(hi: u64, lo: u128) -> bool {
    let created_s = (lo >> 88) as u64 & MASK_36;
    let is_0 = hi == 0 && created_s < LAYOUT_0_CREATED_S_END;
    let is_1 = hi >> 56 == 2 && lo & 0xf == 1;
    is_0 || is_1
}

/// Parses a canonical decimal number into (bits 191..128, bits 127..0).
fn read_halves(text: &str) -> Result<(u64, u128), InvalidSequenceNumber> {
    let is_decimal = !text.is_empty() && text.len() <= 57 && text.bytes().all(|b| b.is_ascii_digit());
    if !is_decimal || (text.starts_with('0') && text != "0") {
        return Err(InvalidSequenceNumber);
    }
    decimal_to_bits(text).ok_or(InvalidSequenceNumber)
}

/// Converts decimal digits to (bits 191..128, bits 127..0). `None` on overflow.
fn decimal_to_bits(text: &str) -> Option<(u64, u128)> {
    let mut words = [0u64; 3];
    for digit in text.bytes() {
        let mut carry = u64::from(digit - b'0');
        for word in words.iter_mut().rev() {
            let value = u128::from(*word) * 10 + u128::from(carry);
            *word = value as u64;
            carry = (value >> 64) as u64;
        }
        if carry != 0 {
            return None;
        }
    }
    Some((words[0], u128::from(words[1]) << 64 | u128::from(words[2])))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn number(created_s: u64, shard: u32, counter: u64, arrival_s: u64) -> SequenceNumber {
        let counter = Counter::from_bits(counter).expect("63 bits");
        SequenceNumber { epoch: ShardEpoch { created_s, shard: ShardId(shard) }, counter, arrival_s }
    }

    #[test]
    fn a_number_of_the_service_reads_and_prints_back() {
        // Kinesis returns 56 digits that start with 49.
        let text = number(1_742_000_000, 1, 5 << 16, 1_742_000_100).to_string();
        assert_eq!(text.len(), 56);
        assert!(text.starts_with("49"), "{text}");
        assert_eq!(SequenceNumber::parse(&text).map(|n| n.to_string()), Ok(text));
    }

    #[test]
    fn only_the_number_of_a_record_is_dated() {
        let record = number(100, 1, 5 << 16, 101);
        assert_eq!(record.arrived_before(), Some(Timestamp::from_millis(102_000)));
        for undated in [record.just_after(), number(100, 1, 5 << 16, 100), number(100, 1, 5 << 16, 0)] {
            assert_eq!(undated.arrived_before(), None, "{undated:?}");
        }
    }

    #[test]
    fn numbers_of_other_layouts_are_rejected() {
        let nines = "9".repeat(56);
        for bad in ["", "0", "1", "abc", "-5", "049", &nines, &"1".repeat(129)] {
            assert_eq!(SequenceNumber::parse(bad), Err(InvalidSequenceNumber), "{bad}");
        }
    }

    #[test]
    fn a_minimum_is_of_this_layout_or_an_earlier_one() {
        // Each case matches recorded Kinesis behaviour.
        let layout_1 = "49039857307708443467467104868809893875799651909875269633";
        for earlier in ["0", "5", "323974270430642978495705530411780079616", layout_1] {
            assert_eq!(SequenceNumber::parse_minimum(earlier), Ok(None), "{earlier}");
        }
        let created_too_late = "26227199374822427428162556223570313216";
        let version_0 = "49039857307708443467467104868809893875799651909875269632";
        let version_4 = "49039857307708443467467104868809893875799651909875269636";
        let top_bits_3 = "73559785961562665201200657303214840813699477864812904449";
        for bad in ["", "00", "05", "-5", "abc", created_too_late, version_0, version_4, top_bits_3] {
            assert_eq!(SequenceNumber::parse_minimum(bad), Err(InvalidSequenceNumber), "{bad}");
        }
        let usual = number(1_742_000_000, 1, 5 << 16, 1_742_000_100);
        assert_eq!(SequenceNumber::parse_minimum(&usual.to_string()), Ok(Some(usual)));
    }

    #[test]
    fn a_closed_shard_ends_above_its_records_and_below_its_children() {
        let parent = ShardEpoch { created_s: 1_000, shard: ShardId(0) };
        let child = ShardEpoch { created_s: 1_001, shard: ShardId(1) };
        let record =
            SequenceNumber::of_record(parent, Counter::new(0, Counter::LOG_INDEX_MAX, u16::MAX), Timestamp::EPOCH);
        let end = SequenceNumber::ending(parent, Timestamp::EPOCH);
        assert!(record < end && end < SequenceNumber::starting(child));
    }

    #[test]
    #[should_panic(expected = "needs more than 40 bits")]
    fn a_log_index_beyond_forty_bits_stops_the_node() {
        Counter::new(0, 1 << 40, 0);
    }

    proptest! {
        #[test]
        fn every_number_reads_back_as_it_prints(created in 0u64..1 << 36, shard in 0u32..1 << 31,
                                                counter in 0u64..1 << 63, arrival in 0u64..1 << 36) {
            let n = number(created, shard, counter, arrival);
            prop_assert_eq!(SequenceNumber::parse(&n.to_string()), Ok(n));
            prop_assert_eq!(SequenceNumber::parse(&Arc::<str>::from(n)), Ok(n));
        }

        #[test]
        fn numbers_order_as_their_prints_do(a in 0u64..1 << 63, b in 0u64..1 << 63, ca in 0u64..3, cb in 0u64..3) {
            let (x, y) = (number(ca, 7, a, 9), number(cb, 7, b, 1));
            prop_assert_eq!(x.cmp(&y), x.to_string().cmp(&y.to_string()));
        }

        #[test]
        fn parsing_arbitrary_digits_does_not_panic(text in "[0-9]{0,130}") {
            let _ = SequenceNumber::parse(&text);
            let _ = SequenceNumber::parse_minimum(&text);
        }
    }
}
