//! Values in CBOR. A time is a number of seconds with tag 1.

use super::DEPTH_MAX;
use crate::value::Value;
use cbor4ii::core::dec::{self, Decode, Read};
use cbor4ii::core::enc::{self, Encode};
use cbor4ii::core::error::Never;
use cbor4ii::core::types::{Array, F16, Map, Negative, Null, Tag};
use cbor4ii::core::{major, marker, utils::BufWriter};

const TIME_TAG: u64 = 1;

/// Why a body cannot be decoded.
type Cause = &'static str;
const TRUNCATED: Cause = "a value is truncated or has the wrong type";

pub(super) fn decode(body: &[u8]) -> Result<Value, Cause> {
    let mut rest = Rest(body);
    let value = rest.value(DEPTH_MAX)?;
    if rest.0.is_empty() { Ok(value) } else { Err("bytes follow the value") }
}

/// The unread part of a body.
struct Rest<'a>(&'a [u8]);

impl<'a> Read<'a> for Rest<'a> {
    type Error = Never;

    fn fill<'short>(&'short mut self, want: usize) -> Result<dec::Reference<'a, 'short>, Never> {
        Ok(dec::Reference::Long(self.0.get(..want).unwrap_or(self.0)))
    }

    fn advance(&mut self, bytes: usize) {
        self.0 = self.0.get(bytes..).unwrap_or_default();
    }
}

impl<'a> Rest<'a> {
    fn read<T: Decode<'a>>(&mut self) -> Result<T, Cause> {
        T::decode(self).map_err(|_| TRUNCATED)
    }

    /// Reads a string, which may come in chunks. Chunks cannot nest.
    fn text(&mut self) -> Result<Box<str>, Cause> {
        if self.0.first() != Some(&(major::STRING << 5 | marker::START)) {
            return self.read::<&str>().map(Box::from);
        }
        self.advance(1);
        Ok(self.items(None, |rest| rest.read::<&str>())?.concat().into())
    }

    fn value(&mut self, depth: usize) -> Result<Value, Cause> {
        let depth = depth.checked_sub(1).ok_or("it is nested too deeply")?;
        let first = *self.0.first().ok_or(TRUNCATED)?;
        Ok(match (dec::if_major(first), first) {
            (major::UNSIGNED, _) => Value::Number(self.read::<u64>()? as f64),
            (major::NEGATIVE, _) => Value::Number(-1.0 - self.read::<Negative<u64>>()?.0 as f64),
            (major::STRING, _) => Value::Text(self.text()?),
            (major::ARRAY, _) => {
                let len = Array::len(self).map_err(|_| TRUNCATED)?;
                Value::List(self.items(len, |rest| rest.value(depth))?)
            }
            (major::MAP, _) => {
                let len = Map::len(self).map_err(|_| TRUNCATED)?;
                Value::Map(self.items(len, |rest| Ok((rest.text()?, rest.value(depth)?)))?)
            }
            (major::TAG, _) if Tag::tag(self).is_ok_and(|tag| tag == TIME_TAG) => self.value(depth)?,
            (_, marker::F16) => Value::Number(from_half(self.read::<F16>()?.0)),
            (_, marker::F32) => Value::Number(self.read::<f32>()?.into()),
            (_, marker::F64) => Value::Number(self.read()?),
            (_, marker::FALSE | marker::TRUE) => Value::Bool(self.read()?),
            (_, marker::NULL | marker::UNDEFINED) => {
                self.advance(1);
                Value::Null
            }
            _ => return Err("it has a type that no parameter uses"),
        })
    }

    /// Reads `len` items, or all up to a break. Nothing is allocated for items that are only announced.
    fn items<T>(
        &mut self,
        len: Option<usize>,
        read: impl Fn(&mut Self) -> Result<T, Cause>,
    ) -> Result<Box<[T]>, Cause> {
        let mut items = Vec::new();
        while len.map_or(self.0.first() != Some(&marker::BREAK), |len| items.len() < len) {
            items.push(read(self)?);
        }
        self.advance(len.is_none().into());
        Ok(items.into())
    }
}

/// Widens a 16-bit float: its bits move to their places in an `f32`, and the factor corrects the exponent's bias.
fn from_half(bits: u16) -> f64 {
    if bits & 0x7c00 == 0x7c00 {
        return f64::NAN;
    }
    let bits = u32::from(bits);
    f64::from(f32::from_bits((bits & 0x8000) << 16 | (bits & 0x7fff) << 13)) * 2_f64.powi(112)
}

pub(super) fn encode(value: &Value) -> Vec<u8> {
    let mut writer = BufWriter::new(Vec::new());
    value.encode(&mut writer).expect("a response fits in memory");
    writer.into_inner()
}

impl Encode for Value {
    fn encode<W: enc::Write>(&self, writer: &mut W) -> Result<(), enc::Error<W::Error>> {
        match self {
            Value::Null => Null.encode(writer),
            Value::Bool(value) => value.encode(writer),
            Value::Number(number) => number.encode(writer),
            Value::Text(text) => (&**text).encode(writer),
            Value::Time(time) => Tag(TIME_TAG, time.as_secs() as f64).encode(writer),
            Value::List(items) => (&**items).encode(writer),
            Value::Map(members) => {
                Map::bounded(members.len(), writer)?;
                members
                    .iter()
                    .try_for_each(|(name, value)| (&**name).encode(writer).and_then(|()| value.encode(writer)))
            }
        }
    }
}
