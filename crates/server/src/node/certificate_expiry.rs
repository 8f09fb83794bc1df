//! Logs that a certificate in use has expired. Only the other side of a handshake would notice.

use anabranch_runtime::{Env, OnFailure};
use anabranch_types::Timestamp;
use std::time::Duration;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Logs one error for each expired certificate. `expiry` returns the date of the one that `setting` has loaded.
pub(super) fn watch(env: &Env, setting: &'static str, expiry: impl Fn() -> Option<Timestamp> + Send + 'static) {
    let task_env = env.clone();
    env.tasks.spawn("certificate_expiry", OnFailure::Log, async move {
        let mut logged = None;
        while task_env.after(CHECK_INTERVAL).await {
            // A certificate is valid throughout its last second.
            let expired = expiry().filter(|at| at.as_secs() < task_env.now().as_secs());
            if let Some(at) = expired.filter(|_| expired != logged) {
                tracing::error!(
                    expiry = %at.to_rfc3339(),
                    "a certificate in {setting} has expired, so new TLS connections can fail: renew it, or correct the clock"
                );
            }
            logged = expired;
        }
    });
}
