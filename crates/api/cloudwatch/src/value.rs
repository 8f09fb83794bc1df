//! The value tree of requests and responses.

use anabranch_types::Timestamp;

/// A decoded request or a response. Boxed slices keep the tree of a hostile request small.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Value {
    Null,
    Bool(bool),
    Number(f64),
    /// In the query protocol, every scalar of a request is text.
    Text(Box<str>),
    /// Only in responses. Requests have a number or text instead.
    Time(Timestamp),
    List(Box<[Value]>),
    Map(Box<[(Box<str>, Value)]>),
}

impl Value {
    /// A structure of the members that are not null.
    pub fn map<'a>(members: impl IntoIterator<Item = (&'a str, Value)>) -> Self {
        let present = members.into_iter().filter(|(_, value)| *value != Value::Null);
        Value::Map(present.map(|(name, value)| (name.into(), value)).collect())
    }

    pub fn list(items: impl IntoIterator<Item = Value>) -> Self {
        Value::List(items.into_iter().collect())
    }
}

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        Value::Text(text.into())
    }
}

impl From<Option<String>> for Value {
    fn from(text: Option<String>) -> Self {
        text.map_or(Value::Null, |text| Value::Text(text.into()))
    }
}
