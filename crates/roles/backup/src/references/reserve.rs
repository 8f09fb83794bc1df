//! `backup create --take-over`: keeps the replaced cluster from deleting the objects that its successor has borrowed.

use crate::call::Call;
use crate::create::Start;
use crate::error::BackupError;
use crate::job::Job;
use crate::node::Node;
use anabranch_types::ClusterId;

impl Job<'_> {
    /// A failure is only a warning, because the new cluster needs its first backup in any case.
    pub(crate) async fn reserve_tier(&self, node: &dyn Node, start: &Start) {
        // A copy that takes another location over does not replace its source.
        if !start.cluster.restored_from.as_ref().is_some_and(|source| start.ids.contains(source)) {
            return;
        }

        let cause = match node.query::<Result<Vec<u128>, String>>(Call::ReserveTier, &[]).await {
            Ok((Ok(clusters), _)) => {
                for cluster in clusters.into_iter().map(ClusterId) {
                    (self.report)(&format!(
                        "reserved the objects of cluster {cluster} in the tier: it stops deleting them, unless it is \
                         older than version 0.5.0"
                    ));
                }
                return;
            }
            Ok((Err(reason), _)) => return self.warn(format!("no objects of the tier were reserved: {reason}")),
            Err(BackupError::UnknownCall(_)) => "a node is older than version 0.5.0".to_owned(),
            Err(error) => error.to_string(),
        };
        self.warn(format!(
            "no objects of the tier were reserved: {cause}. If the restore has borrowed any, their owner can still delete \
             them. Stop it, and run `anabranch backup adopt-tier`"
        ));
    }
}
