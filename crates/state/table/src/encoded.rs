//! Items in responses. They stay encoded, because a decoded item can take hundreds of times as much memory.

use std::cell::Cell;
use std::fmt;

use serde::de::{Error, SeqAccess, Visitor};
use serde::ser::SerializeTuple;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::number::Number;
use crate::row;
use crate::value::Item;

/// The valid encoding of an [`Item`]. In `postcard`, and only there, it serializes to the same bytes as the item.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EncodedItem(pub(crate) Box<[u8]>);

/// The start of an encoded [`Value`](crate::Value), whose variants it repeats in the same order.
#[derive(Debug, Serialize, Deserialize)]
pub enum Token<'a> {
    String(&'a str),
    Number(Number),
    Binary(&'a [u8]),
    Bool(bool),
    Null,
    StringSet(#[serde(borrow)] Vec<&'a str>),
    NumberSet(Vec<Number>),
    BinarySet(#[serde(borrow)] Vec<&'a [u8]>),
    /// This many values follow.
    List(usize),
    /// This many pairs of a name and a value follow.
    Map(usize),
}

/// Reads the names and values of an item in order. It panics if they are read in another order.
pub struct ItemReader<'a>(Cell<&'a [u8]>);

impl EncodedItem {
    pub fn new(item: &Item) -> Self {
        EncodedItem(row::encode(item).into())
    }

    pub fn decode(&self) -> Item {
        row::decode(&self.0).expect("the encoding is valid")
    }

    /// Returns the number of attributes, and a reader at the name of the first.
    pub fn read(&self) -> (usize, ItemReader<'_>) {
        let reader = ItemReader(Cell::new(&self.0[..]));
        (reader.take(), reader)
    }
}

impl<'a> ItemReader<'a> {
    pub fn name(&self) -> &'a str {
        self.take()
    }

    pub fn value(&self) -> Token<'a> {
        self.take()
    }

    fn take<T: Deserialize<'a>>(&self) -> T {
        let (part, rest) = postcard::take_from_bytes(self.0.get()).expect("the encoding is valid");
        self.0.set(rest);
        part
    }
}

// A tuple has no length prefix and no separators, so it can stand for any run of bytes or tokens.
impl Serialize for EncodedItem {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut bytes = serializer.serialize_tuple(self.0.len())?;
        self.0.iter().try_for_each(|byte| bytes.serialize_element(byte))?;
        bytes.end()
    }
}

impl<'de> Deserialize<'de> for EncodedItem {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_tuple(usize::MAX, Copier(Vec::new()))
    }
}

/// Finds the end of an item, and checks and copies its parts on the way.
struct Copier(Vec<u8>);

impl<'de> Visitor<'de> for Copier {
    type Value = EncodedItem;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an item")
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut parts: A) -> Result<EncodedItem, A::Error> {
        let attributes = self.part(&mut parts)?;
        self.values(&mut parts, attributes, true)?;
        Ok(EncodedItem(self.0.into()))
    }
}

impl Copier {
    fn values<'de, A: SeqAccess<'de>>(&mut self, parts: &mut A, count: usize, named: bool) -> Result<(), A::Error> {
        for _ in 0..count {
            if named {
                self.part::<A, &str>(parts)?;
            }
            match self.part(parts)? {
                Token::List(count) => self.values(parts, count, false)?,
                Token::Map(count) => self.values(parts, count, true)?,
                _ => {}
            }
        }
        Ok(())
    }

    fn part<'de, A: SeqAccess<'de>, T: Serialize + Deserialize<'de>>(&mut self, parts: &mut A) -> Result<T, A::Error> {
        let part: T = parts.next_element()?.ok_or_else(|| A::Error::custom("the item ends early"))?;
        postcard::to_extend(&part, &mut self.0).map_err(A::Error::custom)?;
        Ok(part)
    }
}
