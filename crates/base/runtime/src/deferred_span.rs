//! Spans that are created only when a line is logged in them.
//!
//! Most requests log nothing, so their spans are needed only by a trace exporter or a debug log.

use std::future::Future;
use std::sync::Arc;
use tracing::level_filters::LevelFilter;
use tracing::span::EnteredSpan;
use tracing::{Instrument, Span};

tokio::task_local! {
    static INNERMOST: Option<Arc<Scope>>;
}

struct Scope {
    outer: Option<Arc<Scope>>,
    create: Box<dyn Fn() -> Span + Send + Sync>,
}

/// A span at level INFO that names a task or a request in its log lines.
pub struct DeferredSpan {
    span: Span,
    scope: Option<Arc<Scope>>,
}

impl DeferredSpan {
    /// A span within the current one. `create` runs for each logged line, or else once.
    pub fn new(create: impl Fn() -> Span + Send + Sync + 'static) -> Self {
        Self::within(innermost(), Box::new(create))
    }

    pub(crate) fn root(create: impl Fn() -> Span + Send + Sync + 'static) -> Self {
        Self::within(None, Box::new(create))
    }

    fn within(outer: Option<Arc<Scope>>, create: Box<dyn Fn() -> Span + Send + Sync>) -> Self {
        // An exporter enables this level too. Its spans need their parents.
        if LevelFilter::current() >= LevelFilter::DEBUG {
            return DeferredSpan { span: create(), scope: None };
        }
        DeferredSpan { span: Span::none(), scope: Some(Arc::new(Scope { outer, create })) }
    }

    /// Disabled if the span is deferred.
    pub fn span(&self) -> &Span {
        &self.span
    }

    pub fn instrument<F: Future>(self, future: F) -> impl Future<Output = F::Output> {
        INNERMOST.scope(self.scope, future.instrument(self.span))
    }

    /// Creates and enters the deferred spans of the running code, outermost first.
    pub fn enter_all() -> Vec<EnteredSpan> {
        let scopes: Vec<_> = std::iter::successors(innermost(), |scope| scope.outer.clone()).collect();
        scopes.iter().rev().map(|scope| (scope.create)().entered()).collect()
    }
}

fn innermost() -> Option<Arc<Scope>> {
    INNERMOST.try_with(Clone::clone).ok().flatten()
}

#[cfg(test)]
mod tests {
    use super::*;
    use parking_lot::Mutex;

    #[tokio::test]
    async fn spans_are_created_only_on_demand_and_outermost_first() {
        let created = Arc::new(Mutex::new(Vec::new()));
        let named = |name: &'static str| {
            let created = Arc::clone(&created);
            move || {
                created.lock().push(name);
                Span::none()
            }
        };

        let task = async {
            DeferredSpan::new(named("silent request")).instrument(tokio::task::yield_now()).await;
            DeferredSpan::new(named("request")).instrument(async { DeferredSpan::enter_all().len() }).await
        };
        assert_eq!(DeferredSpan::root(named("task")).instrument(task).await, 2);
        assert_eq!(*created.lock(), ["task", "request"]);
        assert!(DeferredSpan::enter_all().is_empty());
    }
}
