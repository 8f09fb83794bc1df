//! Runs a profile's `credential_process`. No error contains its arguments or its output, which can be secret.

use super::Key;
use crate::record::parse_time;
use anabranch_types::bytes_without_bom;
use anyhow::{Context, ensure};
use serde_json::Value;
use std::process::Stdio;
use std::time::{Duration, SystemTime};
use tokio::io::AsyncReadExt;
use tokio::process::Command;

const RUN_TIME_MAX: Duration = Duration::from_secs(60);
const OUTPUT_BYTES_MAX: u64 = 64 << 10;

pub(super) async fn run(words: &[String]) -> anyhow::Result<Key> {
    let (program, arguments) = words.split_first().context("credential_process is empty")?;
    let run = async {
        // It keeps standard input and standard error, for its prompts.
        let mut child = Command::new(program).args(arguments).stdout(Stdio::piped()).kill_on_drop(true).spawn()?;
        let mut output = Vec::new();
        child.stdout.take().expect("it is piped").take(OUTPUT_BYTES_MAX).read_to_end(&mut output).await?;
        let status = child.wait().await?;
        ensure!(status.success(), "it ended with {status}");
        parse(&output)
    };
    let result = tokio::time::timeout(RUN_TIME_MAX, run).await.context("it did not end within a minute");
    result.flatten().with_context(|| format!("the credential_process {program} failed"))
}

fn parse(output: &[u8]) -> anyhow::Result<Key> {
    let json: Value = serde_json::from_slice(bytes_without_bom(output)).context("its output is not JSON")?;
    ensure!(json["Version"] == 1, "its output must have \"Version\": 1");
    let text = |name: &str| json[name].as_str().filter(|text| !text.is_empty());
    let required = |name: &str| text(name).with_context(|| format!("its output has no {name}"));
    let mut key =
        Key::new(required("AccessKeyId")?, required("SecretAccessKey")?, text("SessionToken").map(str::to_owned));
    if let Some(expiration) = text("Expiration") {
        let now = SystemTime::now();
        let lifetime = parse_time(expiration).context("invalid Expiration")?.duration_since(now).unwrap_or_default();
        key.renew_at = Some(now + lifetime / 2);
    }
    Ok(key)
}
