//! Confirms that this node's store is the cluster's tier, and records the node's settings in the catalog.
//!
//! The first node writes an object with a random name, the *marker*. A node that does not find it has a wrong location, or
//! the store has lost its contents. It then uploads, releases and deletes nothing.

use super::status::Activity;
use super::{ROUND, Tier, TierOptions};
use crate::hosting::Hosting;
use anabranch_catalog::{SetTier, TierSettings};
use anabranch_cluster::{ClusterView, propose};
use std::time::Duration;

const PROBE_INTERVAL: Duration = Duration::from_secs(10);
const PROBE_TIMEOUT: Duration = Duration::from_secs(20);

pub(super) async fn run(hosting: &Hosting, tier: &Tier) {
    let mut probe = Probe { hosting, tier, own_marker: tier.env.random.u128(), is_announced: false };
    loop {
        let probed = marker_of(&hosting.view.load());
        let late = || Err(format!("no response within {PROBE_TIMEOUT:?}"));
        let found = tokio::time::timeout(PROBE_TIMEOUT, probe.find_marker()).await.unwrap_or_else(|_| late());

        let location = &tier.options.location;
        tier.status.set_confirmed(matches!(found, Ok(Marker::Known(_))));
        let failure = found.as_ref().err().map(|cause| format!("cannot use {location}: {cause}"));
        tier.status.set(Activity::Probe, failure);

        let was_announced = probe.is_announced;
        if let Ok(marker) = found
            && !was_announced
        {
            probe.announce(marker).await;
        }
        if probe.is_announced == was_announced {
            let pause = if was_announced && tier.status.is_confirmed() { PROBE_INTERVAL } else { ROUND };
            // A node with another store can replace the marker of a tier that is still unused.
            hosting.view.wait_within(pause, move |view| marker_of(view) != probed).await;
        }
    }
}

fn marker_of(view: &ClusterView) -> Option<u128> {
    view.map.tier().map(|tier| tier.marker)
}

#[derive(Clone, Copy)]
enum Marker {
    /// The catalog has it.
    Known(u128),
    /// This node has written its own, which would replace this one.
    Written { replaces: Option<u128> },
}

struct Probe<'a> {
    hosting: &'a Hosting,
    tier: &'a Tier,
    own_marker: u128,
    /// A node proposes its settings once after its start, so that nodes with different ones do not keep changing them.
    is_announced: bool,
}

impl Probe<'_> {
    async fn find_marker(&self) -> Result<Marker, String> {
        let objects = &self.tier.objects;
        let view = self.hosting.view.load();
        if let Some(known) = view.map.tier() {
            if objects.has_marker(known.marker).await? {
                return Ok(Marker::Known(known.marker));
            }
            if self.is_announced || view.map.is_tier_used() {
                return Err(format!(
                    "it lacks the object {}, so it is not the cluster's tier at {}. Correct the [tier] settings, and \
                     let all nodes share one location. Create that object again only where the tier's other objects \
                     are: anywhere else, it would make this node delete its copies of the records",
                    objects.marker_key(known.marker),
                    known.location
                ));
            }
        }

        objects.put_marker(self.own_marker).await?;
        if !objects.has_marker(self.own_marker).await? {
            return Err("an object that was just written is missing".to_owned());
        }
        Ok(Marker::Written { replaces: view.map.tier().map(|known| known.marker) })
    }

    async fn announce(&mut self, found: Marker) {
        let Hosting { node, metadata, view, .. } = self.hosting;
        let (marker, replaces) = match found {
            Marker::Known(marker) => (marker, Some(marker)),
            Marker::Written { replaces } => (self.own_marker, replaces),
        };
        let TierOptions { location, grace, local_retention } = self.tier.options.clone();
        let graces = [(*node, grace)].into();
        let command = SetTier { replaces, settings: TierSettings { marker, location, graces, local_retention } };

        match propose(&**metadata, &command).await {
            Ok(Ok(recorded)) => {
                view.wait(|view| view.map.version() >= recorded.version).await;
                self.is_announced = true;
            }
            // Another node was faster. A marker that is left behind does no harm.
            Ok(Err(_)) if marker == self.own_marker => drop(self.tier.objects.delete_marker(marker).await),
            Ok(Err(rejection)) => tracing::debug!(%rejection, "the tier's settings were rejected; will retry"),
            Err(error) => tracing::debug!(%error, "failed to record the tier's settings; will retry"),
        }
    }
}
