//! Parameters that several operations share.

use crate::fault::Fault;
use crate::input::Input;
use anabranch_metric_store::limits::DIMENSIONS_MAX;
use anabranch_metric_store::{Metric, Minute, Statistics, Unit};
use std::num::NonZeroU32;
use std::time::Duration;

/// A statistic's name, and how to compute it.
pub(super) type Statistic = (&'static str, fn(&Statistics) -> f64);

const STATISTICS: [Statistic; 5] = [
    ("SampleCount", |set| set.count),
    ("Average", |set| set.sum / set.count),
    ("Sum", |set| set.sum),
    ("Minimum", |set| set.minimum),
    ("Maximum", |set| set.maximum),
];

pub(super) fn statistic(input: &Input<'_>) -> Result<Statistic, Fault> {
    let name = input.text()?;
    STATISTICS.into_iter().find(|(known, _)| *known == name).ok_or_else(|| {
        input.must(format_args!(
            "be SampleCount, Average, Sum, Minimum or Maximum. Anabranch does not serve percentiles or other extended \
             statistics, such as {name}"
        ))
    })
}

/// Reads the members `MetricName` and `Dimensions`.
pub(super) fn metric(namespace: &str, input: &Input<'_>) -> Result<Metric, Fault> {
    let dimensions =
        input.get("Dimensions").list(DIMENSIONS_MAX, |one| Ok((one.get("Name").text()?, one.get("Value").text()?)))?;
    Metric::new(namespace, input.get("MetricName").text()?, &dimensions).map_err(Fault::invalid)
}

/// Reads the member `Unit`.
pub(super) fn unit(input: &Input<'_>) -> Result<Option<Unit>, Fault> {
    let parse =
        |unit: &Input<'_>| Unit::parse(unit.text()?).ok_or_else(|| unit.must("be a CloudWatch unit, such as Count"));
    input.get("Unit").optional(parse)
}

/// Reads the member `Period`, in minutes.
pub(super) fn period(input: &Input<'_>) -> Result<NonZeroU32, Fault> {
    let period = input.get("Period");
    let seconds = period.positive_integer()?;
    let minutes = NonZeroU32::new(seconds / 60).filter(|_| seconds.is_multiple_of(60));
    minutes.ok_or_else(|| period.must("be a multiple of 60: Anabranch does not serve high-resolution metrics"))
}

/// Reads the members `StartTime` and `EndTime`. Returns the first minute and the one after the last.
pub(super) fn time_range(input: &Input<'_>) -> Result<(Minute, Minute), Fault> {
    let start = input.get("StartTime").time()?;
    let end = input.get("EndTime").time()?;
    if start >= end {
        return Err(input.get("StartTime").must("be before EndTime"));
    }
    Ok((Minute::of(start), Minute::of(end.plus(Duration::from_millis(59_999)))))
}

pub(super) fn invalid_token() -> Fault {
    Fault::new("InvalidNextToken", "The NextToken is not from an earlier response to this operation.")
}
