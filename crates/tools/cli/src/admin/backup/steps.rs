//! The steps that remain after a restore, as commands that an operator can paste.

use super::BackupArgs;
use anabranch_backup::{RestoreOptions, Restored};
use anabranch_types::Counter;

/// Empty after a drill or a restore of chosen streams, whose source keeps its backup location and its tier.
pub(super) fn remaining(restored: &Restored, options: &RestoreOptions, args: &BackupArgs) -> String {
    if restored.generation == Counter::GENERATION_MAX || !options.streams.is_empty() {
        return String::new();
    }

    // Always explicit, because the operator's variable may still name the old cluster.
    let mut cluster = format!("--endpoint {}", quoted(&args.client.urls().unwrap_or_default().join(",")));
    if let Some(file) = &args.client.ca_file {
        cluster += &format!(" --ca-file {}", quoted(&file.to_string_lossy()));
    }
    if let Some(profile) = &args.client.profile.profile {
        cluster += &format!(" --profile {}", quoted(profile));
    }
    let location = location(args);
    let refers = if restored.backup.tier.is_some() { " --refer-to-tier" } else { "" };
    let deletes = if restored.borrowed_until.is_some() { " and delete the borrowed objects" } else { "" };

    let mut text = format!(
        "if this cluster replaces the old one, these steps remain:\n\
         1. Take the location over, or the old cluster can add backups{deletes}:\n   \
         anabranch backup create {location} --take-over{refers} {cluster}\n\
         2. Move the clients and the backup schedule to this cluster.\n"
    );
    if restored.borrowed_until.is_some() {
        text += &format!(
            "3. Revoke the old cluster's write access to the tier and the backups, or keep it stopped. Then adopt \
             its objects, so that they expire:\n   \
             anabranch backup adopt-tier {cluster}\n"
        );
    }
    text
}

/// With the options of its store.
fn location(args: &BackupArgs) -> String {
    let mut text = quoted(&args.location);
    if args.location.starts_with("s3://") {
        text.extend(args.s3_endpoint.as_ref().map(|url| format!(" --s3-endpoint {}", quoted(url))));
        text += &format!(" --s3-region {}", quoted(&args.s3_region));
        text.extend(args.s3_instance_credentials.then_some(" --s3-instance-credentials"));
    }
    text
}

fn quoted(word: &str) -> String {
    shlex::try_quote(word).expect("no argument or variable contains NUL").into_owned()
}
