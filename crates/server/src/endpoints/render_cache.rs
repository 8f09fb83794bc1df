//! Bounds the cost of an expensive endpoint. Its response is rendered on a blocking thread, one at a time, and cached.

use anabranch_runtime::Clock;
use anabranch_types::Monotonic;
use bytes::Bytes;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;

/// Renders a response body. May be slow, so it runs on a blocking thread.
pub type Render = Arc<dyn Fn() -> String + Send + Sync>;

/// A cached response body that all clients share. Cheap to clone.
#[derive(Clone)]
pub(super) struct RenderCache {
    render: Render,
    clock: Arc<dyn Clock>,
    /// How long a body is reused. Requests that arrived before its rendering began always share it.
    fresh_for: Duration,
    /// Locked while rendering.
    last: Arc<Mutex<Option<Rendered>>>,
}

struct Rendered {
    /// When rendering began and ended.
    begun: Monotonic,
    ended: Monotonic,
    text: Bytes,
}

/// Rendering panicked, or the runtime is shutting down.
#[derive(Debug, thiserror::Error)]
#[error("failed to render the response")]
pub(super) struct RenderFailed;

impl RenderCache {
    pub(super) fn new(render: Render, clock: Arc<dyn Clock>, fresh_for: Duration) -> Self {
        RenderCache { render, clock, fresh_for, last: Arc::default() }
    }

    /// Returns a body that is still fresh or whose rendering began after this call. The blocking task holds the lock,
    /// so a cancelled request does not cause a second, concurrent rendering.
    pub(super) async fn get(&self) -> Result<Bytes, RenderFailed> {
        let requested_at = self.clock.monotonic();
        let mut last = Arc::clone(&self.last).lock_owned().await;
        let begun = self.clock.monotonic();
        if let Some(rendered) = &*last
            && (requested_at < rendered.begun || begun.saturating_sub(rendered.ended) < self.fresh_for)
        {
            return Ok(rendered.text.clone());
        }
        let render = Arc::clone(&self.render);
        let clock = Arc::clone(&self.clock);
        let work = tokio::task::spawn_blocking(move || {
            let text = Bytes::from(render());
            *last = Some(Rendered { begun, ended: clock.monotonic(), text: text.clone() });
            text
        });
        work.await.map_err(|_| RenderFailed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_runtime::Env;
    use anabranch_types::Timestamp;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::sync::mpsc;

    const FRESH_FOR: Duration = Duration::from_secs(1);

    /// Returns a cache whose body is the number of renderings, and the environment with its clock.
    fn counting(fresh_for: Duration) -> (RenderCache, Env) {
        let (env, renderings) = (Env::simulated(Timestamp::EPOCH, 1), AtomicUsize::new(0));
        let render = Arc::new(move || (renderings.fetch_add(1, Ordering::SeqCst) + 1).to_string());
        (RenderCache::new(render, Arc::clone(&env.clock), fresh_for), env)
    }

    #[tokio::test(start_paused = true)]
    async fn a_body_is_reused_until_it_expires() {
        let (cache, env) = counting(FRESH_FOR);
        for _ in 0..1000 {
            assert_eq!(cache.get().await.expect("created"), "1");
        }
        env.sleep(FRESH_FOR - Duration::from_millis(1)).await;
        assert_eq!(cache.get().await.expect("created"), "1");
        env.sleep(Duration::from_millis(1)).await;
        assert_eq!(cache.get().await.expect("created"), "2");
    }

    #[tokio::test(start_paused = true)]
    async fn an_uncached_body_is_rendered_for_each_request() {
        let (cache, _) = counting(Duration::ZERO);
        assert_eq!(cache.get().await.expect("created"), "1");
        assert_eq!(cache.get().await.expect("created"), "2");
    }

    #[tokio::test(start_paused = true)]
    async fn requests_that_wait_during_a_rendering_share_the_next_one() {
        let (cache, env) = counting(Duration::ZERO);
        let rendering = Arc::clone(&cache.last).lock_owned().await;
        let mut waiting = Box::pin(futures::future::join_all((0..8).map(|_| cache.get())));
        assert!(futures::poll!(waiting.as_mut()).is_pending());
        env.sleep(Duration::from_millis(1)).await;
        drop(rendering);
        assert!(waiting.await.into_iter().all(|text| text.expect("created") == "1"));
        assert_eq!(cache.get().await.expect("created"), "2");
    }

    #[tokio::test(start_paused = true)]
    #[allow(clippy::disallowed_methods, reason = "clients are tasks of their test")]
    async fn a_cancelled_request_does_not_cause_a_second_rendering() {
        let env = Env::simulated(Timestamp::EPOCH, 1);
        let (begun, has_begun) = mpsc::channel();
        let (finish, may_finish) = mpsc::channel::<()>();
        let may_finish = parking_lot::Mutex::new(may_finish);
        let render = Arc::new(move || {
            begun.send(std::thread::current().id()).expect("the test waits");
            may_finish.lock().recv().expect("the test releases it");
            "text".to_owned()
        });
        let cache = RenderCache::new(render, Arc::clone(&env.clock), FRESH_FOR);
        let gone = {
            let cache = cache.clone();
            tokio::spawn(async move { cache.get().await.map(drop) })
        };
        let (thread, has_begun) =
            tokio::task::spawn_blocking(move || (has_begun.recv(), has_begun)).await.expect("ends");
        assert_ne!(thread, Ok(std::thread::current().id()), "not on the worker");
        gone.abort();
        assert!(gone.await.is_err());

        let next = tokio::spawn(async move { cache.get().await.expect("created") });
        finish.send(()).expect("the rendering waits");
        drop(finish);
        assert_eq!(next.await.expect("no panic"), "text");
        assert!(has_begun.try_recv().is_err(), "it was made once");
    }
}
