//! What the owner of the stream changes in some runs, at whatever node: how long records are kept, and whether they
//! are encrypted. No reader may miss a record by it, and no change that was acknowledged is lost.

use crate::client::{ANSWER_PATIENCE, CALL_PATIENCE, World, context, stream};
use crate::door::Unanswered;
use crate::node::Serving;
use crate::resharder::known;
use anabranch_api::{
    ApiError, DecreaseStreamRetentionPeriod, ErrorCode, IncreaseStreamRetentionPeriod, Kinesis, StartStreamEncryption,
    StopStreamEncryption,
};
use anabranch_catalog::StreamMap;
use anabranch_types::{KmsKeyId, RequestId};
use rand::Rng;
use rand::rngs::StdRng;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// What records may be kept for: none of a run is old enough to expire.
const HOURS: std::ops::RangeInclusive<i64> = 24..=8_760;
const REST_MS: std::ops::RangeInclusive<u64> = 1_000..=4_000;
const PAUSE: Duration = Duration::from_millis(100);

/// A change that was asked for.
#[derive(Debug, Clone)]
pub struct Asked {
    change: Change,
    begun: Instant,
    ended: Instant,
    /// None when nobody knows.
    is_made: Option<bool>,
}

/// One change of the stream.
#[derive(Debug, Clone, Copy)]
enum Change {
    /// Records are kept for so many hours.
    Retention(i64),
    /// Whether they are encrypted from now on.
    Encryption(bool),
}

impl World {
    /// Changes the stream until it is told to stop. What it has asked for.
    pub async fn change_settings(self, stop: Arc<AtomicBool>) -> Vec<Asked> {
        let mut asked = Vec::new();
        let mut rng = self.plan.random_for("owner");
        while !stop.load(Ordering::Relaxed) {
            tokio::time::sleep(Duration::from_millis(rng.random_range(REST_MS))).await;
            let change = if rng.random() {
                Change::Retention(rng.random_range(HOURS))
            } else {
                Change::Encryption(rng.random())
            };
            let begun = Instant::now();
            let is_made = self.change(&mut rng, change).await;
            asked.push(Asked { change, begun, ended: Instant::now(), is_made });
        }
        asked
    }

    /// Looks for what was acknowledged of what was `asked` for, then makes one more change of each kind, which a healed
    /// cluster has to take, and looks for both. To be called once no earlier call can take effect any more.
    pub async fn change_settings_once_more(&self, asked: &[Asked]) {
        let map = self.settled_stream().await;
        let is_retention = |change: Change| matches!(change, Change::Retention(_));
        for change in [last_made(asked, is_retention), last_made(asked, |change| !is_retention(change))] {
            change.into_iter().for_each(|change| check_in_force(change, &map));
        }
        let mut rng = self.plan.random_for("last changes");
        let (hours, is_encrypted) = (rng.random_range(HOURS), rng.random());
        for change in [Change::Retention(hours), Change::Encryption(is_encrypted)] {
            while self.change(&mut rng, change).await != Some(true) {
                tokio::time::sleep(PAUSE).await;
            }
            check_in_force(change, &*self.settled_stream().await);
        }
    }

    /// Whether it was made; none when it may still be.
    async fn change(&self, rng: &mut StdRng, change: Change) -> Option<bool> {
        let request = RequestId(rng.random());
        let made = self.any_door(rng).call(ANSWER_PATIENCE, move |serving| carry_out(serving, request, change)).await;
        tracing::debug!(?change, ?made, "a change was asked for");
        match made {
            Ok(Ok(())) => Some(true),
            Ok(Err(ErrorCode::ServiceUnavailable | ErrorCode::InternalFailure)) | Err(Unanswered::Unknown) => None,
            Ok(Err(_)) | Err(Unanswered::NotSent) => Some(false),
        }
    }
}

/// The last change of its kind that was acknowledged, unless another one may have been made after it.
fn last_made(asked: &[Asked], is_of_kind: impl Fn(Change) -> bool) -> Option<Change> {
    let of_kind = || asked.iter().filter(|asked| is_of_kind(asked.change));
    let last = of_kind().rfind(|asked| asked.is_made == Some(true))?;
    let is_over = |other: &Asked| other.ended + CALL_PATIENCE <= last.begun;
    of_kind().all(|other| other.is_made.is_some() || is_over(other)).then_some(last.change)
}

fn check_in_force(change: Change, map: &StreamMap) {
    match change {
        Change::Retention(hours) => {
            let kept = map.stream.retention.as_secs() as i64 / 3_600;
            assert_eq!(kept, hours, "the hours in force, and those that were acknowledged");
        }
        Change::Encryption(is_encrypted) => {
            let is_sealed = map.active_key().is_some();
            assert_eq!(is_sealed, is_encrypted, "a change of the encryption was acknowledged and lost");
        }
    }
}

async fn carry_out(serving: Arc<Serving>, request: RequestId, change: Change) -> Result<(), ErrorCode> {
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
                // A stream that is not encrypted is as it is to be.
                Err(ErrorCode::InvalidArgument) => Ok(()),
                stopped => stopped,
            }
        }
    }
}
