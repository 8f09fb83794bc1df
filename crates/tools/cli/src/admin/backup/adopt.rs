//! `backup adopt-tier`.

use super::text::first_missing;
use super::{ClientArgs, RetryingNode};
use crate::output::note;
use anabranch_backup::{Adopted, Losses, adopt_tier, lost_borrowed_records};
use anabranch_runtime::Env;
use serde::Serialize;

#[derive(Serialize)]
struct Output {
    #[serde(flatten)]
    adopted: Adopted,
    /// `None` if the check has failed.
    #[serde(flatten)]
    losses: Option<Losses>,
}

pub(super) async fn run(client: &ClientArgs) -> anyhow::Result<()> {
    let node = RetryingNode::new(client.client()?);
    let env = Env::system();
    let adopted = adopt_tier(&node, &env, &note).await?;
    if adopted.adopted_clusters.is_empty() {
        let output = Output { adopted, losses: Some(Losses::default()) };
        return client.print(&output, "the cluster has borrowed no objects");
    }

    let checked = lost_borrowed_records(&node, &env, &note).await;
    match &checked {
        Ok(losses) => report(losses),
        Err(error) => note(&format!("WARNING: the adopted objects were not checked; repeat the command: {error}")),
    }
    if !adopted.abandoned_folders.is_empty() {
        note(
            "WARNING: no cluster will delete these folders of the tier. Their streams were deleted or emptied before the \
             restored backup, or tiered after it. Delete them once you need neither their records nor an older backup:",
        );
        adopted.abandoned_folders.iter().for_each(|folder| note(&format!("  {folder}")));
    }

    let lines = adopted.adopted_clusters.iter().map(|cluster| format!("adopted the objects of cluster {cluster}\n"));
    let text = lines.collect::<String>() + "none is deleted before the grace periods of both clusters have passed";
    client.print(&Output { adopted, losses: checked.ok() }, &text)
}

fn report(Losses { missing, uncertain_streams }: &Losses) {
    for stream in uncertain_streams {
        note(&format!(
            "{stream} was trimmed. If the old cluster has trimmed it further after the backup, records may be missing \
             that this check cannot see"
        ));
    }
    if !missing.is_empty() {
        note("WARNING: the tier lacks records that this cluster has borrowed. The old cluster may have deleted them:");
        first_missing(missing, missing.len()).lines().for_each(note);
        note(
            "Readers stop at a missing object, which `anabranch tier verify STREAM` names. They skip the records that a \
             trim has erased from a shard's oldest remaining object. Restore both kinds from the bucket's versions",
        );
    } else if uncertain_streams.is_empty() {
        note("no adopted record is missing");
    }
}
