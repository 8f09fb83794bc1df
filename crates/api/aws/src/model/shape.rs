//! The shapes of requests, as the model defines them.

use super::pattern::Pattern;

/// Inclusive limits on a number or a length. A length counts the characters of a string, the bytes of a blob, or the
/// entries of a list or map.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Bounds {
    pub min: Option<i64>,
    pub max: Option<i64>,
}

impl Bounds {
    /// Whether `value` is at least the minimum, where there is one.
    pub(crate) fn satisfies_min(&self, value: i64) -> bool {
        self.min.is_none_or(|min| value >= min)
    }

    /// Whether `value` is at most the maximum, where there is one.
    pub(crate) fn satisfies_max(&self, value: i64) -> bool {
        self.max.is_none_or(|max| value <= max)
    }
}

/// A named shape of the model.
#[derive(Debug)]
pub(crate) struct Shape {
    /// Its name in the model, such as `PutRecordsRequestEntry`.
    pub name: String,
    pub kind: Kind,
}

/// The type of a shape, with its constraints.
#[derive(Debug)]
pub(crate) enum Kind {
    Text {
        /// Characters.
        length: Bounds,
        /// The whole string must match this.
        pattern: Option<Pattern>,
        /// If not empty, the allowed values, in the order in which messages list them.
        values: Vec<String>,
    },
    /// A 32-bit integer.
    Integer(Bounds),
    Boolean,
    /// Bytes: base64 in JSON, and a byte string in CBOR.
    Blob(Bounds),
    /// Since the Unix epoch: seconds with fractions in JSON, milliseconds in CBOR.
    Timestamp,
    /// Entries of one shape.
    List {
        element: Box<Shape>,
        /// Entries.
        length: Bounds,
    },
    /// A map from strings to values of one shape.
    Map {
        /// The shape of each key, a text.
        key: Box<Shape>,
        value: Box<Shape>,
        /// Entries.
        length: Bounds,
    },
    Structure(Structure),
}

/// Named members, in the order in which AWS reports their violations.
#[derive(Debug)]
pub(crate) struct Structure {
    /// The names are unique.
    pub members: Vec<Member>,
}

impl Structure {
    /// The member called `name`, as JSON spells it.
    pub(crate) fn member(&self, name: &str) -> Option<&Member> {
        self.members.iter().find(|member| member.name == name)
    }
}

#[derive(Debug)]
pub(crate) struct Member {
    /// Its name in requests: `StreamName`.
    pub name: String,
    /// Its name in error messages: `streamName`.
    pub path: String,
    pub presence: Presence,
    pub shape: Shape,
}

/// Whether a member may be absent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Presence {
    Optional,
    Required,
    /// Required unless `StreamARN` or `StreamId` is present.
    RequiredUnlessArnOrId,
}
