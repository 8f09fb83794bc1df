//! Decides when a Produce call sends its client to another node. A client changes its node only when a whole call fails.

use anabranch_http::Outage;
use anabranch_service::{ApiError, ErrorCode, PutResult};
use anabranch_types::{GroupId, Monotonic};
use std::collections::BTreeMap;

#[derive(Default)]
pub(super) struct Outages {
    all_lanes: Outage,
    /// The lanes whose puts get no response. On a node that loses many packets, other lanes still store a record now and
    /// then. A group that is down ends at most one call, because its later puts are rejected with a known outcome.
    silent_lanes: BTreeMap<GroupId, Outage>,
    /// Whether the client has got a failure since the last success. Until then, its records keep their whole timeout.
    is_reported: bool,
}

impl Outages {
    pub fn record_put(
        &mut self,
        lane: GroupId,
        started: Monotonic,
        now: Monotonic,
        outcome: &Result<Vec<PutResult>, ApiError>,
    ) {
        let results = outcome.as_deref().unwrap_or_default();
        if results.iter().any(Result::is_ok) {
            self.all_lanes.record_success(now);
            self.silent_lanes.remove(&lane);
            self.is_reported = false;
            return;
        }

        let errors = || results.iter().filter_map(|result| result.as_ref().err()).chain(outcome.as_ref().err());
        if errors().any(is_outage) {
            self.all_lanes.record_failure(started, now);
        }
        if errors().any(|error| error.code == ErrorCode::InternalFailure) {
            self.silent_lanes.entry(lane).or_default().record_failure(started, now);
        }
    }

    /// Call it when a record's failure is sent to the client.
    pub fn record_report(&mut self, error: &ApiError) {
        self.is_reported |= is_outage(error);
    }

    pub fn ends_call(&self) -> bool {
        self.is_reported && (self.all_lanes.has_lasted() || self.silent_lanes.values().any(Outage::has_lasted))
    }
}

fn is_outage(error: &ApiError) -> bool {
    matches!(error.code, ErrorCode::InternalFailure | ErrorCode::ServiceUnavailable)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::produce::tests::stored;

    #[test]
    fn one_lane_ends_the_call_only_if_its_puts_get_no_response() {
        let at = Monotonic::from_secs;
        for (code, ends_call) in [(ErrorCode::InternalFailure, true), (ErrorCode::ServiceUnavailable, false)] {
            let error = ApiError::new(code, "failed");
            let mut outages = Outages::default();
            outages.record_put(GroupId(1), at(103), at(104), &Ok(vec![Ok(stored())]));
            outages.record_put(GroupId(2), at(100), at(105), &Err(error.clone()));
            assert!(!outages.ends_call());

            outages.record_report(&error);
            assert_eq!(outages.ends_call(), ends_call);

            outages.record_put(GroupId(2), at(105), at(106), &Ok(vec![Ok(stored())]));
            outages.record_report(&error);
            assert!(!outages.ends_call());
        }
    }
}
