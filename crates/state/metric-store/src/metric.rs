//! Metrics, units and statistic sets.

use crate::limits::{DIMENSIONS_MAX, METRIC_BYTES_MAX, NAME_CHARACTERS_MAX, VALUE_CHARACTERS_MAX};
use anabranch_types::Timestamp;
use serde::{Deserialize, Serialize};

/// A namespace, a name and an exact set of dimensions.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Metric {
    pub(crate) namespace: String,
    pub(crate) name: String,
    /// Sorted by name.
    pub(crate) dimensions: Vec<(String, String)>,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidMetric {
    /// The named text is blank, too long or has a control character.
    #[error("A {0} must have 1 to {1} characters, not only spaces, and no control characters.")]
    Text(&'static str, usize),
    /// There are too many dimensions.
    #[error("A metric has at most {DIMENSIONS_MAX} dimensions, not {0}.")]
    Dimensions(usize),
    /// Two dimensions have the same name.
    #[error("The dimension {0} occurs twice.")]
    Duplicate(String),
    /// The texts are too long in total.
    #[error("A metric's namespace, name and dimensions have at most {METRIC_BYTES_MAX} bytes together, not {0}.")]
    Size(usize),
}

impl Metric {
    /// Creates a metric. The order of `dimensions` does not matter.
    ///
    /// # Errors
    /// [`InvalidMetric`] names the limit that is exceeded.
    pub fn new(namespace: &str, name: &str, dimensions: &[(&str, &str)]) -> Result<Self, InvalidMetric> {
        let checked = |text: &str, what, max| {
            let is_valid = !text.trim().is_empty() && text.chars().count() <= max && !text.contains(char::is_control);
            if is_valid { Ok(text.len()) } else { Err(InvalidMetric::Text(what, max)) }
        };
        if dimensions.len() > DIMENSIONS_MAX {
            return Err(InvalidMetric::Dimensions(dimensions.len()));
        }
        let mut bytes = checked(namespace, "namespace", NAME_CHARACTERS_MAX)?;
        bytes += checked(name, "metric name", NAME_CHARACTERS_MAX)?;
        for (name, value) in dimensions {
            bytes += checked(name, "dimension name", NAME_CHARACTERS_MAX)?;
            bytes += checked(value, "dimension value", VALUE_CHARACTERS_MAX)?;
        }
        if bytes > METRIC_BYTES_MAX {
            return Err(InvalidMetric::Size(bytes));
        }
        let mut dimensions: Vec<(String, String)> =
            dimensions.iter().map(|&(name, value)| (name.into(), value.into())).collect();
        dimensions.sort();
        if let Some(pair) = dimensions.windows(2).find(|pair| pair[0].0 == pair[1].0) {
            return Err(InvalidMetric::Duplicate(pair[0].0.clone()));
        }
        Ok(Metric { namespace: namespace.into(), name: name.into(), dimensions })
    }

    pub fn namespace(&self) -> &str {
        &self.namespace
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    /// The names and values of the dimensions, sorted by name.
    pub fn dimensions(&self) -> impl Iterator<Item = (&str, &str)> {
        self.dimensions.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }
}

/// Nodes exchange positions in this list, so only append to it. Source: AWS API model, shape StandardUnit.
#[rustfmt::skip]
const UNITS: [&str; 27] = [
    "None", "Count", "Bytes", "Milliseconds", "Seconds", "Microseconds", "Percent", "Count/Second",
    "Kilobytes", "Megabytes", "Gigabytes", "Terabytes", "Bits", "Kilobits", "Megabits", "Gigabits", "Terabits",
    "Bytes/Second", "Kilobytes/Second", "Megabytes/Second", "Gigabytes/Second", "Terabytes/Second",
    "Bits/Second", "Kilobits/Second", "Megabits/Second", "Gigabits/Second", "Terabits/Second",
];

/// A CloudWatch unit. The default is `None`. Values are never converted between units.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Unit(u8);

impl Unit {
    pub(crate) const COUNT: Unit = Unit(1);
    pub(crate) const BYTES: Unit = Unit(2);
    pub(crate) const MILLISECONDS: Unit = Unit(3);
    pub(crate) const SECONDS: Unit = Unit(4);
    pub(crate) const PERCENT: Unit = Unit(6);

    /// The unit with this CloudWatch name.
    pub fn parse(name: &str) -> Option<Self> {
        (0..).zip(UNITS).find(|(_, known)| *known == name).map(|(position, _)| Unit(position))
    }

    /// The CloudWatch name. A unit that only a newer node knows is `None`.
    pub fn as_str(self) -> &'static str {
        UNITS.get(usize::from(self.0)).unwrap_or(&UNITS[0])
    }
}

/// Whole minutes since the Unix epoch.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Minute(pub u32);

impl Minute {
    pub fn of(time: Timestamp) -> Self {
        Minute(u32::try_from(time.as_secs() / 60).unwrap_or(u32::MAX))
    }

    pub fn start(self) -> Timestamp {
        Timestamp::from_millis(u64::from(self.0) * 60_000)
    }
}

/// A summary of one or more samples.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Statistics {
    /// The number of samples, above zero.
    pub count: f64,
    pub sum: f64,
    pub minimum: f64,
    pub maximum: f64,
}

impl Statistics {
    /// The summary of `count` samples of `value`.
    pub fn of(value: f64, count: f64) -> Self {
        Statistics { count, sum: value * count, minimum: value, maximum: value }
    }

    /// The summary of the samples of both.
    #[must_use]
    pub fn merged(self, other: Statistics) -> Self {
        Statistics {
            count: self.count + other.count,
            sum: self.sum + other.sum,
            minimum: self.minimum.min(other.minimum),
            maximum: self.maximum.max(other.maximum),
        }
    }
}

/// Samples that a client publishes.
#[derive(Debug, Clone, PartialEq)]
pub struct Datum {
    pub metric: Metric,
    /// Each unit of a metric is a series of its own.
    pub unit: Unit,
    /// When the samples were taken.
    pub minute: Minute,
    pub statistics: Statistics,
}
