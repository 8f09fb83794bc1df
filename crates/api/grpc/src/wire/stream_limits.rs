//! The limits of a stream's shards.

use crate::errors::CallError;
use anabranch_proto::v1::{self as proto, LimitsMode};
use anabranch_types::limits::{CUSTOM_BYTES_PER_SECOND_MIN as BYTES_MIN, CUSTOM_RATE_PER_SECOND_MAX as RATE_MAX};
use anabranch_types::{ShardLimits, StreamLimits};
use std::num::NonZeroU64;

/// Reads the field `limits`.
pub(crate) fn stream_limits_in(given: Option<proto::StreamLimits>) -> Result<StreamLimits, CallError> {
    let given = given.unwrap_or_default();
    let limits = match given.mode() {
        LimitsMode::Unspecified => return Err(CallError::field("limits.mode", "must be DEFAULT, CUSTOM or OFF")),
        LimitsMode::Default => StreamLimits::Default,
        LimitsMode::Custom => StreamLimits::Custom { rates: rates_in(&given)? },
        LimitsMode::Off => StreamLimits::Off,
    };
    if stream_limits_out(limits) != given {
        return Err(CallError::field("limits.mode", "must be CUSTOM if a rate is set"));
    }
    Ok(limits)
}

fn rates_in(given: &proto::StreamLimits) -> Result<ShardLimits, CallError> {
    let rate = |name: &str, value: u64, min: u64| {
        NonZeroU64::new(value).filter(|_| (min..=RATE_MAX).contains(&value)).ok_or_else(|| {
            let rule = format!("must be from {min} to {RATE_MAX}, not {value}");
            CallError::field(format!("limits.{name}_per_second"), &rule)
        })
    };
    Ok(ShardLimits {
        write_bytes_per_second: rate("write_bytes", given.write_bytes_per_second, BYTES_MIN)?,
        write_records_per_second: rate("write_records", given.write_records_per_second, 1)?,
        read_bytes_per_second: rate("read_bytes", given.read_bytes_per_second, BYTES_MIN)?,
        read_calls_per_second: rate("read_calls", given.read_calls_per_second, 1)?,
        consumer_read_bytes_per_second: rate("consumer_read_bytes", given.consumer_read_bytes_per_second, BYTES_MIN)?,
    })
}

pub(crate) fn stream_limits_out(limits: StreamLimits) -> proto::StreamLimits {
    match limits {
        StreamLimits::Default => proto::StreamLimits { mode: LimitsMode::Default.into(), ..Default::default() },
        StreamLimits::Off => proto::StreamLimits { mode: LimitsMode::Off.into(), ..Default::default() },
        StreamLimits::Custom { rates } => proto::StreamLimits {
            mode: LimitsMode::Custom.into(),
            write_bytes_per_second: rates.write_bytes_per_second.get(),
            write_records_per_second: rates.write_records_per_second.get(),
            read_bytes_per_second: rates.read_bytes_per_second.get(),
            read_calls_per_second: rates.read_calls_per_second.get(),
            consumer_read_bytes_per_second: rates.consumer_read_bytes_per_second.get(),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_read_back_and_invalid_ones_name_their_field() {
        let custom = StreamLimits::Custom { rates: ShardLimits::default() };
        for limits in [StreamLimits::Default, custom, StreamLimits::Off] {
            assert_eq!(stream_limits_in(Some(stream_limits_out(limits))), Ok(limits));
        }
        let valid = stream_limits_out(custom);
        for (invalid, field) in [
            (proto::StreamLimits { mode: 9, ..valid }, "limits.mode"),
            (proto::StreamLimits { mode: LimitsMode::Off.into(), ..valid }, "limits.mode"),
            (proto::StreamLimits { read_calls_per_second: 0, ..valid }, "limits.read_calls_per_second"),
            (proto::StreamLimits { read_bytes_per_second: u64::MAX, ..valid }, "limits.read_bytes_per_second"),
        ] {
            assert_eq!(stream_limits_in(Some(invalid)).expect_err("rejected").field, field);
        }
    }
}
