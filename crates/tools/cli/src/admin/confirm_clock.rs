//! `anabranch node confirm-clock`.

use super::ClientArgs;
use super::text::size;
use anabranch_admin_api::{ClockPlan, NODE_CLOCK_PLAN, PlanClock};
use anabranch_runtime::Env;
use anabranch_types::Timestamp;
use clap::Args;
use serde::Serialize;

#[derive(Debug, Clone, Args)]
pub struct ConfirmClockArgs {
    /// Print what would be deleted, and change nothing.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    client: ClientArgs,
}

/// The command's JSON output.
#[derive(Serialize)]
struct Outcome {
    now_ms: u64,
    dry_run: bool,
    #[serde(flatten)]
    plan: ClockPlan,
}

pub(super) async fn confirm_clock(args: &ConfirmClockArgs) -> anyhow::Result<()> {
    let client = args.client.client()?;
    let now_ms = Env::system().now().as_millis();
    let plan = client.call(NODE_CLOCK_PLAN, &PlanClock { now_ms, confirm: !args.dry_run }).await?;
    let outcome = Outcome { now_ms, dry_run: args.dry_run, plan };
    args.client.print(&outcome, &to_text(&outcome))
}

fn to_text(Outcome { now_ms, dry_run, plan }: &Outcome) -> String {
    let date = |millis| Timestamp::from_millis(millis).to_rfc3339();
    let [confirmed, deleted, spared] =
        if *dry_run { ["would confirm", "would delete", "would spare"] } else { ["confirmed", "deleted", "spared"] };

    let mut lines = vec![format!("{confirmed} the time {}", date(*now_ms))];
    for (verb, streams) in [(deleted, &plan.deleted), (spared, &plan.spared)] {
        lines.extend(streams.iter().map(|of| {
            let bytes = size(of.bytes_max);
            format!(
                "{verb} the records of {} from before {} (at most {bytes} on local disks)",
                of.stream,
                date(of.before_ms)
            )
        }));
    }
    if !plan.spared.is_empty() {
        lines.push("a protected stream is spared".to_owned());
    }
    if plan.is_paused {
        lines.push(format!("{deleted} no records: a recovery has paused expiry, so repeat the command after it"));
    } else if !plan.unknown_groups.is_empty() {
        lines.push(format!(
            "this omits the groups {:?}, because their leaders or the catalog are down: \
             repeat the command once `anabranch health` passes",
            plan.unknown_groups
        ));
    } else if plan.deleted.is_empty() {
        lines.push(format!("{deleted} no records"));
    }
    if *dry_run {
        lines.push("the other records of unprotected streams would expire sooner by the shutdowns' length".to_owned());
    }
    lines.join("\n")
}
