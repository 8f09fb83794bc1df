//! Encodes CBOR as AWS does: lists and maps have an indefinite length, and strings a definite one.

use cbor4ii::core::enc::{self, Encode, Write};
use cbor4ii::core::types::{Array, Bytes, Map, Nothing, Null, Tag};
use serde::Serialize;
use serde::ser::{self, Impossible, SerializeMap, SerializeSeq, SerializeStruct, SerializeTuple, Serializer};
use std::convert::Infallible;
use std::fmt::{Display, Write as _};

/// A newtype with this name is a timestamp in milliseconds and gets tag 1. RFC 8949 specifies seconds for that tag,
/// but Kinesis uses milliseconds.
pub(crate) const TIMESTAMP: &str = "Timestamp";
/// Source: RFC 8949, 3.4.2.
const TIMESTAMP_TAG: u64 = 1;

/// Appends `value` to `out`.
///
/// # Panics
/// If it contains a type that no response has: `char`, `f32`, a tuple struct or an enum with data.
// Not inlined, to keep the callers' hot JSON path small.
#[inline(never)]
pub(crate) fn append<T: Serialize + ?Sized>(value: &T, out: &mut Vec<u8>) {
    let mut encoder = Encoder { out: Output(out), text: String::new() };
    value.serialize(&mut encoder).expect("responses contain only types that the CBOR encoder supports");
}

struct Output<'o>(&'o mut Vec<u8>);

impl Write for Output<'_> {
    type Error = Infallible;

    fn push(&mut self, bytes: &[u8]) -> Result<(), Infallible> {
        self.0.extend_from_slice(bytes);
        Ok(())
    }
}

/// A value has a type that no response uses.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct EncodeError(String);

impl ser::Error for EncodeError {
    fn custom<T: Display>(why: T) -> Self {
        EncodeError(why.to_string())
    }
}

impl From<enc::Error<Infallible>> for EncodeError {
    fn from(why: enc::Error<Infallible>) -> Self {
        ser::Error::custom(why)
    }
}

fn unsupported<T>(what: &str) -> Result<T, EncodeError> {
    Err(EncodeError(format!("the CBOR encoder does not support {what}")))
}

struct Encoder<'o> {
    out: Output<'o>,
    /// A scratch buffer for `collect_str`, which must know the length before it writes.
    text: String,
}

impl Encoder<'_> {
    fn put(&mut self, value: impl Encode) -> Result<(), EncodeError> {
        Ok(value.encode(&mut self.out)?)
    }
}

/// Defines the methods for the types that CBOR encodes directly.
macro_rules! primitives {
    ($($method:ident($type:ty);)*) => {
        $(fn $method(self, value: $type) -> Result<(), EncodeError> {
            self.put(value)
        })*
    };
}

impl<'e, 'o> Serializer for &'e mut Encoder<'o> {
    type Ok = ();
    type Error = EncodeError;
    type SerializeSeq = Entries<'e, 'o>;
    type SerializeTuple = Entries<'e, 'o>;
    type SerializeTupleStruct = Impossible<(), EncodeError>;
    type SerializeTupleVariant = Impossible<(), EncodeError>;
    type SerializeMap = Entries<'e, 'o>;
    type SerializeStruct = Entries<'e, 'o>;
    type SerializeStructVariant = Impossible<(), EncodeError>;

    primitives! {
        serialize_bool(bool);
        serialize_i8(i8);
        serialize_i16(i16);
        serialize_i32(i32);
        serialize_i64(i64);
        serialize_u8(u8);
        serialize_u16(u16);
        serialize_u32(u32);
        serialize_u64(u64);
        serialize_f64(f64);
        serialize_str(&str);
    }

    fn serialize_f32(self, _: f32) -> Result<(), EncodeError> {
        unsupported("f32 values")
    }

    fn serialize_char(self, _: char) -> Result<(), EncodeError> {
        unsupported("characters")
    }

    fn serialize_bytes(self, bytes: &[u8]) -> Result<(), EncodeError> {
        self.put(Bytes(bytes))
    }

    fn serialize_none(self) -> Result<(), EncodeError> {
        self.put(Null)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<(), EncodeError> {
        value.serialize(self)
    }

    fn serialize_unit(self) -> Result<(), EncodeError> {
        self.put(Null)
    }

    fn serialize_unit_struct(self, _: &'static str) -> Result<(), EncodeError> {
        self.put(Null)
    }

    fn serialize_unit_variant(self, _: &'static str, _: u32, name: &'static str) -> Result<(), EncodeError> {
        self.put(name)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, name: &'static str, value: &T) -> Result<(), EncodeError> {
        if name == TIMESTAMP {
            self.put(Tag(TIMESTAMP_TAG, Nothing))?;
        }
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        _: u32,
        _: &'static str,
        _: &T,
    ) -> Result<(), EncodeError> {
        unsupported("enums with data")
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Entries<'e, 'o>, EncodeError> {
        Array::unbounded(&mut self.out)?;
        Ok(Entries { encoder: self })
    }

    fn serialize_tuple(self, length: usize) -> Result<Entries<'e, 'o>, EncodeError> {
        self.serialize_seq(Some(length))
    }

    fn serialize_tuple_struct(self, _: &'static str, _: usize) -> Result<Self::SerializeTupleStruct, EncodeError> {
        unsupported("tuple structs")
    }

    fn serialize_tuple_variant(
        self,
        _: &'static str,
        _: u32,
        _: &'static str,
        _: usize,
    ) -> Result<Self::SerializeTupleVariant, EncodeError> {
        unsupported("enums with data")
    }

    fn serialize_map(self, _: Option<usize>) -> Result<Entries<'e, 'o>, EncodeError> {
        Map::unbounded(&mut self.out)?;
        Ok(Entries { encoder: self })
    }

    fn serialize_struct(self, _: &'static str, members: usize) -> Result<Entries<'e, 'o>, EncodeError> {
        self.serialize_map(Some(members))
    }

    fn serialize_struct_variant(
        self,
        _: &'static str,
        _: u32,
        _: &'static str,
        _: usize,
    ) -> Result<Self::SerializeStructVariant, EncodeError> {
        unsupported("enums with data")
    }

    fn collect_str<T: Display + ?Sized>(self, value: &T) -> Result<(), EncodeError> {
        self.text.clear();
        write!(self.text, "{value}").map_err(<EncodeError as ser::Error>::custom)?;
        Ok(self.text.as_str().encode(&mut self.out)?)
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

/// An open list or map.
struct Entries<'e, 'o> {
    encoder: &'e mut Encoder<'o>,
}

impl Entries<'_, '_> {
    fn put<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), EncodeError> {
        value.serialize(&mut *self.encoder)
    }

    fn close(self) -> Result<(), EncodeError> {
        // Maps and lists end with the same break byte.
        Ok(Array::end(&mut self.encoder.out)?)
    }
}

impl SerializeSeq for Entries<'_, '_> {
    type Ok = ();
    type Error = EncodeError;

    fn serialize_element<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), EncodeError> {
        self.put(value)
    }

    fn end(self) -> Result<(), EncodeError> {
        self.close()
    }
}

impl SerializeTuple for Entries<'_, '_> {
    type Ok = ();
    type Error = EncodeError;

    fn serialize_element<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), EncodeError> {
        self.put(value)
    }

    fn end(self) -> Result<(), EncodeError> {
        self.close()
    }
}

impl SerializeMap for Entries<'_, '_> {
    type Ok = ();
    type Error = EncodeError;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), EncodeError> {
        self.put(key)
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), EncodeError> {
        self.put(value)
    }

    fn end(self) -> Result<(), EncodeError> {
        self.close()
    }
}

impl SerializeStruct for Entries<'_, '_> {
    type Ok = ();
    type Error = EncodeError;

    fn serialize_field<T: Serialize + ?Sized>(&mut self, name: &'static str, value: &T) -> Result<(), EncodeError> {
        self.encoder.put(name)?;
        self.put(value)
    }

    fn end(self) -> Result<(), EncodeError> {
        self.close()
    }
}
