//! Assembles the health report, for `anabranch health` and for the web console.

use super::{NodeOperations, balancing};
use crate::monitor::Diagnosis;
use anabranch_admin_api::{ClusterHealth, Finding, Names, Section, Writes};
use anabranch_console::HealthSource;
use futures::future::BoxFuture;

const CANCELLED_SPLIT_REMEDY: &str = "correct the cause: see docs/operations/nodes.md#split-a-replication-group";
const PUBLIC_OBSTACLE: &str = "the upgrade cannot finish: an operator can see the details";

impl NodeOperations {
    pub(super) async fn assess_health(&self) -> ClusterHealth {
        let survey = self.survey().await;
        let now = self.env.clock.monotonic();
        let mut health = Diagnosis::new(self.this, &survey.map, self.own_metadata.vitals(), now).health(&survey);
        health.add(Section::Problems, survey.stalled_reshards(self.env.now()));
        survey.add_aged_groups(&mut health);

        let obstacle = |text| Finding::new(text, Writes::Continue).naming(Names::Unknown, PUBLIC_OBSTACLE);
        health.add(Section::Warnings, self.upgrade.obstacle_warnings().into_iter().map(obstacle));
        if self.expects_redundancy {
            let missing = survey.missing_redundancy().into_iter();
            health.add(Section::MissingRedundancy, missing.map(|text| Finding::new(text, Writes::AtRisk)));
            health.add(Section::UnevenZones, survey.uneven_zones().map(|text| Finding::new(text, Writes::Continue)));
        }
        let cancelled = balancing::cancelled_splits(&survey.map, self.env.now()).into_iter();
        let cancelled =
            cancelled.map(|text| Finding::quoting(text, Writes::Continue).with_remedy(CANCELLED_SPLIT_REMEDY));
        health.add(Section::CancelledSplits, cancelled);

        health.unwritable_streams = survey.unwritable_streams(&health.findings);
        if let Some(problem) = self.unfinished_restore(&survey).await {
            // The other problems follow from the hold, and their remedies do not apply.
            health.clear_problems();
            health.add(Section::Problems, [Finding::new(problem, Writes::Fail)]);
        }
        health
    }
}

impl HealthSource for NodeOperations {
    fn report(&self) -> BoxFuture<'_, ClusterHealth> {
        Box::pin(self.assess_health())
    }
}
