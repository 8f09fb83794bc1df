//! Starts to change a stream's retention period.

use crate::commands::checks::{Gated, check_stream_active, find_stream};
use crate::commands::declare::{command, command_errors, encoded};
use crate::edit::Edit;
use crate::feature_level::{CALLS_LEVEL, STORAGE_LIMITS_LEVEL};
use crate::recent::with_recent_call;
use crate::recorded::Recorded;
use crate::stream::retention::RetentionChanges;
use crate::stream::{Stream, StreamStatus};
use anabranch_types::limits::{RETENTION_DEFAULT, RETENTION_MAX, RETENTION_MIN};
use anabranch_types::{RequestId, StreamUid};
use std::time::Duration;

encoded! {
    #[derive(Copy)]
    pub enum RetentionDirection {
        1 => Increase,
        2 => Decrease,
    }
}

command! {
    /// Proposed for IncreaseStreamRetentionPeriod and DecreaseStreamRetentionPeriod. The stream is `Updating` until the
    /// retention controller has updated its groups and proposed `FinishRetention`.
    ///
    /// Requesting the current period succeeds and changes nothing (source: kinesalite; AWS does not specify this).
    #[derive(Copy)]
    pub struct SetRetention -> Result<Recorded, SetRetentionError> {
        pub uid: StreamUid,
        pub retention: Duration,
        pub direction: RetentionDirection,
        /// The client's request id, for deduplication (I12).
        pub request: RequestId,
    }
}

command_errors! {
    /// Why the command was rejected. Source of the rules: AWS API reference, IncreaseStreamRetentionPeriod and
    /// DecreaseStreamRetentionPeriod.
    SetRetentionError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        3 => NoStream,
        4 => Status,
        /// The period is out of range.
        #[error("the retention period must be between {min:?} and {max:?}")]
        5 => Bounds {
            /// The shortest retention.
            min: Duration,
            /// The longest retention.
            max: Duration,
        },
        /// An increase requests less than the current period.
        #[error("the requested retention period is below the current {current:?}")]
        6 => BelowCurrent {
            current: Duration,
        },
        /// A decrease requests more than the current period.
        #[error("the requested retention period is above the current {current:?}")]
        7 => AboveCurrent {
            current: Duration,
        },
        #[error("the stream is protected")]
        8 => Protected {
            uid: StreamUid,
        },
    }
}

impl SetRetention {
    fn validate(&self, stream: &Stream, level: u16) -> Result<(), SetRetentionError> {
        let min = if level >= STORAGE_LIMITS_LEVEL { RETENTION_MIN } else { RETENTION_DEFAULT };
        if !(min..=RETENTION_MAX).contains(&self.retention) {
            return Err(SetRetentionError::Bounds { min, max: RETENTION_MAX });
        }
        check_stream_active(stream)?;
        let current = stream.retention;
        match self.direction {
            RetentionDirection::Increase if self.retention < current => {
                Err(SetRetentionError::BelowCurrent { current })
            }
            RetentionDirection::Decrease if self.retention > current => {
                Err(SetRetentionError::AboveCurrent { current })
            }
            RetentionDirection::Decrease if self.retention < current && stream.is_protected => {
                Err(SetRetentionError::Protected { uid: self.uid })
            }
            RetentionDirection::Increase | RetentionDirection::Decrease => Ok(()),
        }
    }
}

impl Gated for SetRetention {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, SetRetentionError> {
        let catalog = edit.catalog();
        let map = find_stream(catalog, self.uid)?;
        let stream = &map.stream;
        if stream.retention_changes.calls.contains(&self.request) {
            return Ok(edit.recorded());
        }

        self.validate(stream, catalog.feature_level())?;
        if self.retention == stream.retention {
            // Record the call even if it changes nothing, so that a late retry cannot undo a newer call.
            if catalog.feature_level() >= CALLS_LEVEL {
                let calls = with_recent_call(&stream.retention_changes.calls, self.request);
                let retention_changes = RetentionChanges { calls, ..stream.retention_changes.clone() };
                edit.replace_stream(&map, map.with_stream(Stream { retention_changes, ..stream.clone() }));
            }
            return Ok(edit.recorded());
        }

        // The reported period is a guarantee. Report an increase only once every group has applied it, and a decrease
        // at once.
        let after = Stream {
            status: StreamStatus::Updating,
            retention: stream.retention.min(self.retention),
            retention_changes: stream.retention_changes.with(edit.next_version(), self.retention, self.request),
            ..stream.clone()
        };
        edit.replace_stream(&map, map.with_stream(after));
        Ok(edit.recorded())
    }
}
