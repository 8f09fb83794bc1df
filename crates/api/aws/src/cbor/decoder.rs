//! Decodes CBOR. Definite-length strings are borrowed from the body.
//!
//! Tags are skipped. As in JSON, the API model determines which numbers are timestamps.

use cbor4ii::core::dec::{self, Decode, Read, Reference};
use cbor4ii::core::types::{Array, Bytes, F16, Map, Negative, Tag};
use cbor4ii::core::{major, marker};
use serde::Deserialize;
use serde::de::{self, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};
use serde::forward_to_deserialize_any;
use std::borrow::Cow;
use std::fmt::Display;

/// The nesting limit for lists, maps and tags. It equals that of the JSON parser.
const DEPTH_MAX: u8 = 127;

/// The body is malformed or has an unexpected structure. AWS gives no detail either.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("malformed or unexpected CBOR")]
pub(crate) struct DecodeError;

impl de::Error for DecodeError {
    fn custom<T: Display>(_: T) -> Self {
        DecodeError
    }
}

impl From<dec::Error<DecodeError>> for DecodeError {
    fn from(_: dec::Error<DecodeError>) -> Self {
        DecodeError
    }
}

/// Decodes all of `body` as one `T`.
///
/// # Errors
/// [`DecodeError`] if it is not a `T` or has trailing bytes.
// Not inlined, to keep the callers' hot JSON path small.
#[inline(never)]
pub(crate) fn from_slice<'b, T: Deserialize<'b>>(body: &'b [u8]) -> Result<T, DecodeError> {
    let mut decoder = Decoder::new(body);
    let value = T::deserialize(&mut decoder)?;
    decoder.end()?;
    Ok(value)
}

/// Whether the first byte of `body` begins a list or a map.
pub(crate) fn begins_list_or_map(body: &[u8]) -> bool {
    body.first().is_some_and(|first| matches!(dec::if_major(*first), major::ARRAY | major::MAP))
}

/// The unread rest of a body. A declared length past its end fails before anything is allocated.
struct Input<'b>(&'b [u8]);

impl<'b> Read<'b> for Input<'b> {
    type Error = DecodeError;

    fn fill<'short>(&'short mut self, want: usize) -> Result<Reference<'b, 'short>, DecodeError> {
        self.0.get(..want).map(Reference::Long).ok_or(DecodeError)
    }

    fn advance(&mut self, n: usize) {
        self.0 = self.0.get(n..).unwrap_or_default();
    }
}

pub(crate) struct Decoder<'b> {
    rest: Input<'b>,
    depth_left: u8,
}

impl<'b> Decoder<'b> {
    pub(crate) fn new(body: &'b [u8]) -> Self {
        Decoder { rest: Input(body), depth_left: DEPTH_MAX }
    }

    /// # Errors
    /// [`DecodeError`] if bytes remain.
    pub(crate) fn end(&self) -> Result<(), DecodeError> {
        if self.rest.0.is_empty() { Ok(()) } else { Err(DecodeError) }
    }

    fn peek(&self) -> Result<u8, DecodeError> {
        self.rest.0.first().copied().ok_or(DecodeError)
    }

    /// Runs `read` one nesting level deeper.
    fn nested<T>(&mut self, read: impl FnOnce(&mut Self) -> Result<T, DecodeError>) -> Result<T, DecodeError> {
        self.depth_left = self.depth_left.checked_sub(1).ok_or(DecodeError)?;
        let value = read(self)?;
        self.depth_left += 1;
        Ok(value)
    }

    /// Reads a list or map of `left` entries, to its end.
    fn entries<T>(
        &mut self,
        left: Option<usize>,
        read: impl FnOnce(&mut Entries<'_, 'b>) -> Result<T, DecodeError>,
    ) -> Result<T, DecodeError> {
        self.nested(|decoder| {
            let mut entries = Entries { decoder, left };
            let value = read(&mut entries)?;
            if entries.is_at_end()? { Ok(value) } else { Err(DecodeError) }
        })
    }

    /// Major type 7. Undefined decodes as null, and unassigned values are errors.
    fn simple<V: Visitor<'b>>(&mut self, first: u8, visitor: V) -> Result<V::Value, DecodeError> {
        match first {
            marker::F16 => visitor.visit_f64(from_half(F16::decode(&mut self.rest)?.0)),
            marker::F32 => visitor.visit_f64(f32::decode(&mut self.rest)?.into()),
            marker::F64 => visitor.visit_f64(f64::decode(&mut self.rest)?),
            marker::FALSE | marker::TRUE => visitor.visit_bool(bool::decode(&mut self.rest)?),
            marker::NULL | marker::UNDEFINED => {
                self.rest.advance(1);
                visitor.visit_unit()
            }
            _ => Err(DecodeError),
        }
    }
}

/// Converts a half-precision float: 1 sign bit, 5 exponent bits and 10 fraction bits. Source: RFC 8949, appendix D.
fn from_half(bits: u16) -> f64 {
    let exponent = i32::from(bits >> 10 & 0x1f);
    let fraction = f64::from(bits & 0x3ff);
    let magnitude = match exponent {
        0 => fraction * 2_f64.powi(-24),
        31 if fraction == 0.0 => f64::INFINITY,
        31 => f64::NAN,
        _ => (fraction + 1_024.0) * 2_f64.powi(exponent - 25),
    };
    if bits & 0x8000 == 0 { magnitude } else { -magnitude }
}

impl<'b> Deserializer<'b> for &mut Decoder<'b> {
    type Error = DecodeError;

    fn deserialize_any<V: Visitor<'b>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        let first = self.peek()?;
        match dec::if_major(first) {
            major::UNSIGNED => visitor.visit_u64(u64::decode(&mut self.rest)?),
            major::NEGATIVE => {
                let Negative(below_minus_one) = Negative::<u64>::decode(&mut self.rest)?;
                // Clamping is safe, because `i64::MIN` is below every range of the model too.
                visitor.visit_i64(i64::try_from(below_minus_one).map_or(i64::MIN, |distance| -1 - distance))
            }
            major::BYTES => self.deserialize_bytes(visitor),
            major::STRING => self.deserialize_str(visitor),
            major::ARRAY => {
                let count = Array::len(&mut self.rest)?;
                self.entries(count, |entries| visitor.visit_seq(entries))
            }
            major::MAP => {
                let count = Map::len(&mut self.rest)?;
                self.entries(count, |entries| visitor.visit_map(entries))
            }
            major::TAG => {
                Tag::tag(&mut self.rest)?;
                self.nested(|tagged| tagged.deserialize_any(visitor))
            }
            _ => self.simple(first, visitor),
        }
    }

    /// Accepts only a byte string. By default serde would also accept a text string.
    fn deserialize_bytes<V: Visitor<'b>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        match Bytes::<Cow<'b, [u8]>>::decode(&mut self.rest)?.0 {
            Cow::Borrowed(bytes) => visitor.visit_borrowed_bytes(bytes),
            Cow::Owned(bytes) => visitor.visit_byte_buf(bytes),
        }
    }

    fn deserialize_byte_buf<V: Visitor<'b>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        self.deserialize_bytes(visitor)
    }

    /// Accepts only a text string. By default serde would also accept a byte string.
    fn deserialize_str<V: Visitor<'b>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        match Cow::<'b, str>::decode(&mut self.rest)? {
            Cow::Borrowed(text) => visitor.visit_borrowed_str(text),
            Cow::Owned(text) => visitor.visit_string(text),
        }
    }

    fn deserialize_string<V: Visitor<'b>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        self.deserialize_str(visitor)
    }

    fn deserialize_identifier<V: Visitor<'b>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        self.deserialize_str(visitor)
    }

    fn deserialize_option<V: Visitor<'b>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        match self.peek()? {
            marker::NULL | marker::UNDEFINED => {
                self.rest.advance(1);
                visitor.visit_none()
            }
            _ => visitor.visit_some(self),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'b>>(self, _: &'static str, visitor: V) -> Result<V::Value, DecodeError> {
        visitor.visit_newtype_struct(self)
    }

    fn is_human_readable(&self) -> bool {
        false
    }

    forward_to_deserialize_any! {
        <V: Visitor<'b>>
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char unit unit_struct seq tuple
        tuple_struct map struct enum ignored_any
    }
}

/// The entries of a list, or the keys and values of a map.
struct Entries<'d, 'b> {
    decoder: &'d mut Decoder<'b>,
    /// `None` for an indefinite length, until the break is read.
    left: Option<usize>,
}

impl Entries<'_, '_> {
    /// Returns whether no entry is left. Otherwise counts the next entry as read.
    fn is_at_end(&mut self) -> Result<bool, DecodeError> {
        match &mut self.left {
            Some(0) => Ok(true),
            Some(left) => {
                *left -= 1;
                Ok(false)
            }
            None => {
                let ends = dec::is_break(&mut self.decoder.rest)?;
                self.left = ends.then_some(0);
                Ok(ends)
            }
        }
    }
}

impl<'b> SeqAccess<'b> for Entries<'_, 'b> {
    type Error = DecodeError;

    fn next_element_seed<T: DeserializeSeed<'b>>(&mut self, seed: T) -> Result<Option<T::Value>, DecodeError> {
        if self.is_at_end()? { Ok(None) } else { seed.deserialize(&mut *self.decoder).map(Some) }
    }
}

impl<'b> MapAccess<'b> for Entries<'_, 'b> {
    type Error = DecodeError;

    fn next_key_seed<K: DeserializeSeed<'b>>(&mut self, seed: K) -> Result<Option<K::Value>, DecodeError> {
        if self.is_at_end()? { Ok(None) } else { seed.deserialize(&mut *self.decoder).map(Some) }
    }

    fn next_value_seed<T: DeserializeSeed<'b>>(&mut self, seed: T) -> Result<T::Value, DecodeError> {
        seed.deserialize(&mut *self.decoder)
    }
}
