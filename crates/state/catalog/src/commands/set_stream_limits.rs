//! Changes a stream's shard limits, cap or protection.

use crate::commands::checks::{Gated, check_stream_serving, find_stream};
use crate::commands::declare::{command, command_errors};
use crate::edit::Edit;
use crate::recent::with_recent_call;
use crate::recorded::Recorded;
use crate::stream::Stream;
use anabranch_types::{RequestId, StreamCap, StreamLimits, StreamUid};

command! {
    /// Proposed for UpdateStreamLimits. Each leader applies the limits when it sees them. The command also works during
    /// a reshard and on a full disk, when an operator may need to slow a stream down.
    #[derive(Copy)]
    pub struct SetStreamLimits -> Result<Recorded, SetStreamLimitsError> {
        pub uid: StreamUid,
        pub limits: StreamLimits,
        /// The client's request id, for deduplication (I12).
        pub request: RequestId,
    }
}

command! {
    /// Proposed for UpdateStreamCap. Each gateway applies the cap when it sees it.
    #[derive(Copy)]
    pub struct SetStreamCap -> Result<Recorded, SetStreamLimitsError> {
        pub uid: StreamUid,
        pub cap: StreamCap,
        pub request: RequestId,
    }
}

command! {
    /// Proposed for UpdateStreamProtection.
    #[derive(Copy)]
    pub struct SetStreamProtection -> Result<Recorded, SetStreamLimitsError> {
        pub uid: StreamUid,
        pub is_protected: bool,
        pub request: RequestId,
    }
}

command_errors! {
    SetStreamLimitsError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        3 => NoStream,
        4 => Status,
    }
}

impl Gated for SetStreamLimits {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, SetStreamLimitsError> {
        update(edit, self.uid, self.request, |stream| stream.limits = self.limits)
    }
}

impl Gated for SetStreamCap {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, SetStreamLimitsError> {
        update(edit, self.uid, self.request, |stream| stream.cap = self.cap)
    }
}

impl Gated for SetStreamProtection {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, SetStreamLimitsError> {
        update(edit, self.uid, self.request, |stream| stream.is_protected = self.is_protected)
    }
}

fn update(
    edit: &mut Edit<'_>,
    uid: StreamUid,
    request: RequestId,
    change: impl FnOnce(&mut Stream),
) -> Result<Recorded, SetStreamLimitsError> {
    let map = find_stream(edit.catalog(), uid)?;
    if map.stream.setting_calls.contains(&request) {
        return Ok(edit.recorded());
    }
    check_stream_serving(&map.stream)?;
    let mut stream = map.stream.clone();
    stream.setting_calls = with_recent_call(&stream.setting_calls, request);
    change(&mut stream);
    edit.replace_stream(&map, map.with_stream(stream));
    Ok(edit.recorded())
}
