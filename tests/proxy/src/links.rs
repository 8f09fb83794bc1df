//! The links between all nodes.

use crate::command::LinkSelector;
use crate::link::Link;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

/// The name of a client that is not one of the nodes.
pub const UNKNOWN: &str = "unknown";

type ByEnds = BTreeMap<(String, String), Arc<Link>>;

/// The links by sender and receiver.
#[derive(Debug, Default)]
pub struct Links {
    by_ends: Mutex<ByEnds>,
}

impl Links {
    /// Creates the links between all `nodes` and [`UNKNOWN`].
    pub fn join(&self, nodes: &[String]) {
        let all: Vec<&str> = nodes.iter().map(String::as_str).chain([UNKNOWN]).collect();
        let mut by_ends = self.locked();
        for from in &all {
            for to in all.iter().filter(|to| *to != from) {
                by_ends.entry(((*from).to_owned(), (*to).to_owned())).or_default();
            }
        }
    }

    /// Returns one link. A node that connects to itself has one too.
    pub fn between(&self, from: &str, to: &str) -> Arc<Link> {
        self.locked().entry((from.to_owned(), to.to_owned())).or_default().clone()
    }

    pub fn matching(&self, selector: &LinkSelector) -> Vec<Arc<Link>> {
        let fits = |wanted: &Option<String>, end: &str| wanted.as_deref().is_none_or(|wanted| wanted == end);
        let by_ends = self.locked();
        let matching = by_ends.iter().filter(|((from, to), _)| fits(&selector.from, from) && fits(&selector.to, to));
        matching.map(|(_, link)| link.clone()).collect()
    }

    /// Formats each used link as `FROM>TO connections=N bytes=N`.
    pub fn summary(&self) -> String {
        let by_ends = self.locked();
        let summary = by_ends.iter().filter_map(|((from, to), link)| {
            let (connections, bytes) = link.carried();
            (connections > 0).then(|| format!("{from}>{to} connections={connections} bytes={bytes}"))
        });
        summary.collect::<Vec<_>>().join(", ")
    }

    fn locked(&self) -> std::sync::MutexGuard<'_, ByEnds> {
        // A panic cannot leave the map inconsistent.
        self.by_ends.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
