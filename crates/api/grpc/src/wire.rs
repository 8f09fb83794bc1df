//! Converts between the messages of `anabranch.v1` and the domain types: `*_in` parses and `*_out` encodes.
//!
//! Only the form is checked. The backend decides whether a stream or shard exists.

mod account;
pub(crate) mod channels;
mod consumers;
pub(crate) mod groups;
pub(crate) mod queues;
mod records;
mod resources;
mod settings;
mod stream_limits;
mod streams;

pub(crate) use account::{commitment_in, commitment_out};
pub(crate) use consumers::{consumer_arn_in, consumer_in, consumer_name_in, consumer_out};
pub(crate) use records::{child_out, entry_in, key_missing, position_in, record_out, records_out, stored_out};
pub(crate) use resources::{resource_in, tag_keys_in, tags_in, tags_out};
pub(crate) use settings::{
    distribution_in, distribution_out, hours_in, kms_key_in, metrics_in, metrics_out, mode_in, mode_out, record_kib_in,
    warm_throughput_out,
};
pub(crate) use stream_limits::{stream_limits_in, stream_limits_out};
pub(crate) use streams::{filter_in, shard_out, status_out, summary_out};

use crate::errors::CallError;
use anabranch_proto::v1 as proto;
use anabranch_service::{RequestContext, StreamSelector, messages};
use anabranch_types::{HashKeyRange, StreamArn, StreamName, Timestamp};
use proto::stream_ref::By;
use std::time::Duration;

/// The largest page size. Source: AWS API model.
const LIMIT_MAX: u32 = 10_000;

/// The rule for stream and consumer names. Source: AWS API model.
const NAME_RULE: &str = "must have 1 to 128 of the characters a-z, A-Z, 0-9, '_', '.' and '-'";

pub(crate) fn name_in(name: &str, field: &str) -> Result<StreamName, CallError> {
    StreamName::new(name).map_err(|_| CallError::field(field, NAME_RULE))
}

pub(crate) fn stream_in(stream: Option<proto::StreamRef>) -> Result<StreamSelector, CallError> {
    match stream.and_then(|stream| stream.by) {
        Some(By::Name(name)) => Ok(StreamSelector::by_name(name_in(&name, "stream.name")?)),
        Some(By::Arn(arn)) => {
            let arn = StreamArn::parse(&arn);
            let arn = arn.map_err(|_| CallError::about("stream.arn", messages::invalid_stream_arn("stream.arn")))?;
            Ok(StreamSelector { name: None, arn: Some(arn) })
        }
        None => Err(CallError::field("stream", "must name a stream, by name or by arn")),
    }
}

/// Reads the field `stream` for an operation that takes only an ARN.
pub(crate) fn stream_arn_in(
    stream: Option<proto::StreamRef>,
    context: &RequestContext,
) -> Result<StreamArn, CallError> {
    let StreamSelector { name, arn } = stream_in(stream)?;
    let arn = arn.or_else(|| name.map(|name| own_arn(name, context)));
    Ok(arn.expect("a selector has a name or an arn"))
}

/// The ARN of the caller's own stream `name`.
fn own_arn(name: StreamName, context: &RequestContext) -> StreamArn {
    StreamArn { region: context.region.clone(), account: context.account, name }
}

/// Reads a page size.
pub(crate) fn limit_in(limit: Option<u32>, field: &str) -> Result<Option<usize>, CallError> {
    match limit {
        Some(limit) if !(1..=LIMIT_MAX).contains(&limit) => Err(CallError::field(field, "must be from 1 to 10,000")),
        limit => Ok(limit.map(|limit| limit as usize)),
    }
}

/// Reads a timestamp, truncated to milliseconds.
pub(crate) fn time_in(time: &prost_types::Timestamp, field: &str) -> Result<Timestamp, CallError> {
    let seconds = u64::try_from(time.seconds).ok().and_then(|seconds| seconds.checked_mul(1_000));
    let millis = u64::try_from(time.nanos).ok().filter(|nanos| *nanos < 1_000_000_000).map(|nanos| nanos / 1_000_000);
    let time = seconds.zip(millis).and_then(|(seconds, millis)| seconds.checked_add(millis));
    time.map(Timestamp::from_millis)
        .ok_or_else(|| CallError::field(field, "must be a valid timestamp in 1970 or later"))
}

pub(crate) fn time_out(time: Timestamp) -> Option<prost_types::Timestamp> {
    let nanos = (time.as_millis() % 1_000) as i32 * 1_000_000;
    i64::try_from(time.as_secs()).ok().map(|seconds| prost_types::Timestamp { seconds, nanos })
}

pub(crate) fn duration_out(span: Duration) -> Option<prost_types::Duration> {
    prost_types::Duration::try_from(span).ok()
}

pub(crate) fn gap_out(gap: anabranch_service::TrimGap) -> proto::TrimGap {
    proto::TrimGap { last_sequence_number: gap.last.to_string(), last_arrival: time_out(gap.arrival) }
}

pub(crate) fn range_out(range: HashKeyRange) -> Option<proto::HashKeyRange> {
    Some(proto::HashKeyRange { start: range.start().to_string(), end: range.end().to_string() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn a_stream_is_named_in_one_way() {
        let by = |by| stream_in(Some(proto::StreamRef { by: Some(by) }));
        let arn = "arn:aws:kinesis:eu-west-1:000000000042:stream/orders";
        assert_eq!(by(By::Name("orders".to_owned())).map(|stream| stream.arn), Ok(None));
        assert_eq!(
            by(By::Arn(arn.to_owned())).map(|stream| stream.arn.map(|arn| arn.to_string())),
            Ok(Some(arn.to_owned()))
        );
        for (stream, field) in [
            (None, "stream"),
            (Some(proto::StreamRef { by: None }), "stream"),
            (Some(proto::StreamRef { by: Some(By::Name("a b".to_owned())) }), "stream.name"),
            (Some(proto::StreamRef { by: Some(By::Arn("arn:aws:s3:::b".to_owned())) }), "stream.arn"),
        ] {
            assert_eq!(stream_in(stream).expect_err("rejected").field, field);
        }
    }

    proptest! {
        #[test]
        fn timestamps_round_trip(millis in 0u64..4_000_000_000_000) {
            let time = Timestamp::from_millis(millis);
            prop_assert_eq!(time_in(&time_out(time).expect("in range"), "t"), Ok(time));
        }

        #[test]
        fn any_timestamp_is_parsed_or_rejected(seconds: i64, nanos: i32) {
            match time_in(&prost_types::Timestamp { seconds, nanos }, "t") {
                Ok(time) => prop_assert_eq!(time.as_secs(), seconds as u64),
                Err(error) => prop_assert_eq!(error.field, "t"),
            }
        }

        #[test]
        fn ranges_print_as_decimals(start: u64, length: u64) {
            use anabranch_types::HashKey;
            let (start, end) = (u128::from(start), u128::from(start) + u128::from(length));
            let range = HashKeyRange::new(HashKey(start), HashKey(end)).expect("start is not above end");
            let out = range_out(range).expect("always there");
            prop_assert_eq!((out.start.parse(), out.end.parse()), (Ok(start), Ok(end)));
        }
    }
}
