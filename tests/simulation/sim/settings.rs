//! A client that changes the stream's retention and encryption in some runs. Readers must not miss a record because of
//! it, and no acknowledged change may be lost.

use crate::client::{REQUEST_DEADLINE, RESPONSE_TIMEOUT, World, context, stream};
use crate::client_port::NoResponse;
use crate::node::Serving;
use crate::resharder::known;
use anabranch_catalog::StreamMap;
use anabranch_service::{
    ApiError, DecreaseStreamRetentionPeriod, ErrorCode, IncreaseStreamRetentionPeriod, Kinesis, StartStreamEncryption,
    StopStreamEncryption,
};
use anabranch_types::{KmsKeyId, RequestId};
use rand::RngExt;
use rand::rngs::StdRng;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// The retention periods to choose from. No record of a run is old enough to expire.
const HOURS: std::ops::RangeInclusive<i64> = 24..=8_760;
const PAUSE_MS: std::ops::RangeInclusive<u64> = 1_000..=4_000;
const PAUSE: Duration = Duration::from_millis(100);

/// A requested change and its outcome.
#[derive(Debug, Clone)]
pub struct Attempt {
    change: Change,
    begun: Instant,
    ended: Instant,
    /// `None` if the outcome is unknown.
    applied: Option<bool>,
}

#[derive(Debug, Clone, Copy)]
enum Change {
    /// Sets the retention period in hours.
    Retention(i64),
    /// Turns encryption on or off.
    Encryption(bool),
}

impl World {
    /// Changes settings until `stop` is set, and returns the attempts.
    pub async fn change_settings(self, stop: Arc<AtomicBool>) -> Vec<Attempt> {
        let mut attempts = Vec::new();
        let mut rng = self.plan.random_for("owner");
        while !stop.load(Ordering::Relaxed) {
            tokio::time::sleep(Duration::from_millis(rng.random_range(PAUSE_MS))).await;
            let change = if rng.random() {
                Change::Retention(rng.random_range(HOURS))
            } else {
                Change::Encryption(rng.random())
            };
            let begun = Instant::now();
            let applied = self.change(&mut rng, change).await;
            attempts.push(Attempt { change, begun, ended: Instant::now(), applied });
        }
        attempts
    }

    /// Checks that the last acknowledged changes are in effect. Then makes one more change of each kind, which a healed
    /// cluster must accept, and checks it. Call this once no earlier request can still take effect.
    pub async fn change_settings_once_more(&self, attempts: &[Attempt]) {
        let map = self.settled_stream().await;
        let is_retention = |change: Change| matches!(change, Change::Retention(_));
        for change in [last_applied(attempts, is_retention), last_applied(attempts, |change| !is_retention(change))] {
            change.into_iter().for_each(|change| check_in_effect(change, &map));
        }
        let mut rng = self.plan.random_for("last changes");
        let (hours, is_encrypted) = (rng.random_range(HOURS), rng.random());
        for change in [Change::Retention(hours), Change::Encryption(is_encrypted)] {
            while self.change(&mut rng, change).await != Some(true) {
                tokio::time::sleep(PAUSE).await;
            }
            check_in_effect(change, &*self.settled_stream().await);
        }
    }

    /// Returns whether the change was applied, or `None` if it still may be.
    async fn change(&self, rng: &mut StdRng, change: Change) -> Option<bool> {
        let request = RequestId(rng.random());
        let result = self.any_node(rng).call(RESPONSE_TIMEOUT, move |serving| execute(serving, request, change)).await;
        tracing::debug!(?change, ?result, "requested a change");
        match result {
            Ok(Ok(())) => Some(true),
            Ok(Err(ErrorCode::ServiceUnavailable | ErrorCode::InternalFailure)) | Err(NoResponse::Unknown) => None,
            Ok(Err(_)) | Err(NoResponse::NotSent) => Some(false),
        }
    }
}

/// Returns the last acknowledged change of a kind, unless one with an unknown outcome may have followed it.
fn last_applied(attempts: &[Attempt], is_of_kind: impl Fn(Change) -> bool) -> Option<Change> {
    let of_kind = || attempts.iter().filter(|attempt| is_of_kind(attempt.change));
    let last = of_kind().rfind(|attempt| attempt.applied == Some(true))?;
    let is_over = |other: &Attempt| other.ended + REQUEST_DEADLINE <= last.begun;
    of_kind().all(|other| other.applied.is_some() || is_over(other)).then_some(last.change)
}

fn check_in_effect(change: Change, map: &StreamMap) {
    match change {
        Change::Retention(hours) => {
            let kept = map.stream.retention.as_secs() as i64 / 3_600;
            assert_eq!(kept, hours, "a retention change was acknowledged and lost");
        }
        Change::Encryption(is_encrypted) => {
            let has_key = map.active_key().is_some();
            assert_eq!(has_key, is_encrypted, "a change of the encryption was acknowledged and lost");
        }
    }
}

async fn execute(serving: Arc<Serving>, request: RequestId, change: Change) -> Result<(), ErrorCode> {
    let (call, gateway) = (context(&serving, request), &serving.gateway);
    let code = |error: ApiError| error.code;
    match change {
        Change::Retention(hours) => {
            let kept = known(&serving).ok_or(ErrorCode::ResourceNotFound)?.stream.target_retention();
            if hours as u64 * 3_600 >= kept.as_secs() {
                let longer = IncreaseStreamRetentionPeriod { stream: stream(), hours };
                gateway.increase_stream_retention_period(&call, longer).await.map_err(code)
            } else {
                let shorter = DecreaseStreamRetentionPeriod { stream: stream(), hours };
                gateway.decrease_stream_retention_period(&call, shorter).await.map_err(code)
            }
        }
        Change::Encryption(true) => {
            let key = KmsKeyId::new("alias/aws/kinesis").expect("a name");
            gateway.start_stream_encryption(&call, StartStreamEncryption { stream: stream(), key }).await.map_err(code)
        }
        Change::Encryption(false) => {
            let key = KmsKeyId::new("alias/aws/kinesis").expect("a name");
            let stop = StopStreamEncryption { stream: stream(), key };
            match gateway.stop_stream_encryption(&call, stop).await.map_err(code) {
                // The stream was already unencrypted.
                Err(ErrorCode::InvalidArgument) => Ok(()),
                stopped => stopped,
            }
        }
    }
}
