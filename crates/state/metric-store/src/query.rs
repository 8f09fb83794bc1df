//! Reads and their replies. Nodes exchange them in postcard's encoding, so fields never change and variants are only
//! appended.

use crate::limits::PAGE_METRICS_MAX;
use crate::metric::{Metric, Minute, Statistics, Unit};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;

/// A read of one node's store.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Query {
    List(Filter),
    Read(Vec<Selection>),
}

/// The metrics to list. An absent field matches everything.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Filter {
    pub namespace: Option<String>,
    pub name: Option<String>,
    /// Dimensions that a metric must have, among others.
    pub dimensions: Vec<(String, Option<String>)>,
    /// The last metric of the previous page.
    pub after: Option<Metric>,
}

impl Filter {
    pub(crate) fn matches(&self, metric: &Metric) -> bool {
        let fits = |wanted: &Option<String>, text: &str| wanted.as_ref().is_none_or(|wanted| wanted == text);
        let has = |(name, value): &(String, _)| metric.dimensions().any(|own| own.0 == name && fits(value, own.1));
        fits(&self.namespace, &metric.namespace)
            && fits(&self.name, &metric.name)
            && self.dimensions.iter().all(has)
            && self.after.as_ref().is_none_or(|after| metric > after)
    }
}

/// The points to read of one metric.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Selection {
    pub metric: Metric,
    /// The only unit to read, if any.
    pub unit: Option<Unit>,
    /// Whether different units give different points. Otherwise all points have the default unit.
    pub splits_units: bool,
    /// The start of the first period.
    pub start: Minute,
    /// The first minute that is not read.
    pub end: Minute,
    /// The length of a period.
    pub period_minutes: NonZeroU32,
}

/// A statistic set for each period that has samples, by the start of the period.
pub type Points = BTreeMap<(Minute, Unit), Statistics>;

impl Selection {
    /// Adds the selected part of a series to `points`.
    pub(crate) fn collect(&self, unit: Unit, series: impl Iterator<Item = (Minute, Statistics)>, points: &mut Points) {
        if self.unit.is_some_and(|wanted| wanted != unit) {
            return;
        }
        let unit = if self.splits_units { unit } else { Unit::default() };
        for (minute, statistics) in series.filter(|(minute, _)| (self.start..self.end).contains(minute)) {
            let period = Minute(minute.0 - (minute.0 - self.start.0) % self.period_minutes);
            add(points, (period, unit), statistics);
        }
    }
}

fn add(points: &mut Points, key: (Minute, Unit), statistics: Statistics) {
    points.entry(key).and_modify(|point| *point = point.merged(statistics)).or_insert(statistics);
}

/// The result of a [`Query`]. The field of the other kind of query is empty.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Reply {
    /// The first matching metrics: one page, and one more if there is another page.
    pub metrics: BTreeSet<Metric>,
    /// The points of each selection.
    pub points: Vec<Points>,
}

impl Reply {
    /// Adds another node's reply to the same query.
    pub fn merge(&mut self, other: Reply) {
        other.metrics.into_iter().for_each(|metric| self.list(metric));
        self.points.resize_with(self.points.len().max(other.points.len()), Points::new);
        for (points, other) in self.points.iter_mut().zip(other.points) {
            other.into_iter().for_each(|(key, statistics)| add(points, key, statistics));
        }
    }

    pub(crate) fn list(&mut self, metric: Metric) {
        self.metrics.insert(metric);
        if self.metrics.len() > PAGE_METRICS_MAX + 1 {
            self.metrics.pop_last();
        }
    }
}

/// The bytes are not what [`encode`] returns.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("cannot decode a message about metrics: {0}")]
pub struct Undecodable(#[from] postcard::DeserializerError<postcard::UnexpectedEnd, std::convert::Infallible>);

/// Encodes a type of this crate.
pub fn encode(value: &impl Serialize) -> Vec<u8> {
    postcard::to_vec(value).expect("these types have known lengths")
}

/// The inverse of [`encode`].
///
/// # Errors
/// [`Undecodable`] if `bytes` do not hold a `T`.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Undecodable> {
    Ok(postcard::from_bytes(bytes)?)
}
