//! The loads that are shaped like those of Kinesis users: many shards, TLS, aged nodes and readers at the tip.

use super::deployment::{self, Deployment};
use super::loads::{Load, Stage, Work};
use super::samples::{Figure, Metric, Samples, Step, TRYOUT};
use super::{Harness, Options, Suite};
use crate::workspace;
use anyhow::{Context, ensure};
use std::fs;
use std::path::Path;
use std::process::Command;

/// The shards or partitions of the whole job.
pub const SHARDS: u32 = 256;
/// Files in the harness's folder. All servers share one self-signed certificate.
pub const CERTIFICATE: &str = "tls.crt";
pub const KEY: &str = "tls.key";
/// Both in one file, for Kafka.
pub const KEY_STORE: &str = "tls.pem";
const TRYOUT_SECONDS: u32 = 6;
/// The first records of many new shards can take over a second.
const TRIAL_SECONDS: u32 = 3;

/// The whole job, or one of its costs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Job {
    /// The highest rate at which readers keep up, over the system's streaming protocol.
    Native,
    Aws,
    EncryptedNative,
    /// The same at half the rate of the slowest system.
    PacedNative,
    PacedAws,
    /// Single records, at a rate that leaves the machine mostly idle.
    LightNative,
    LightAws,
    /// Single records at an even pace, which the producer may hold for 20 ms.
    SteadyNative,
    /// The job with one application, after which the files are measured.
    StoredNative,
    StoredAws,
    /// Shards at their limit, so that each event is large. They come first, because the flushes that the next loads
    /// leave behind cost more than a subscriber.
    FullShards,
    SubscribedFullShards,
    Shards100,
    SubscribedShards100,
    Shards1000,
    SubscribedShards1000,
}

impl Job {
    pub fn title_and_command(self) -> (&'static str, &'static str) {
        match self {
            Job::Native => ("Whole job", "job --applications 3"),
            Job::Aws => ("Whole job, AWS API", "aws-job --applications 3"),
            Job::EncryptedNative => ("Whole job, encrypted", "job --applications 3"),
            Job::PacedNative => ("Paced job", "job --applications 3"),
            Job::PacedAws => ("Paced job, AWS API", "aws-job --applications 3"),
            Job::LightNative => ("Light job", "job --applications 3 --records-per-second 100"),
            Job::LightAws => ("Light job, AWS API", "aws-job --applications 3 --records-per-second 100"),
            Job::SteadyNative => ("Steady job", "job --applications 3 --records-per-second 1000"),
            Job::StoredNative => ("Stored job", "job --applications 1"),
            Job::StoredAws => ("Stored job, AWS API", "aws-job --applications 1"),
            Job::Shards100 => ("100 shards", "aws-job --applications 0"),
            Job::SubscribedShards100 => ("100 shards, 1 subscriber", "aws-job --applications 1"),
            Job::Shards1000 => ("1,000 shards", "aws-job --applications 0"),
            Job::SubscribedShards1000 => ("1,000 shards, 1 subscriber", "aws-job --applications 1"),
            Job::FullShards => ("9 full shards", "aws-job --applications 0 --records-per-second 9000"),
            Job::SubscribedFullShards => {
                ("9 full shards, 3 subscribers", "aws-job --applications 3 --records-per-second 9000")
            }
        }
    }

    pub fn stage(self) -> Stage {
        match self {
            Job::Native | Job::Aws | Job::EncryptedNative => Stage::Job,
            Job::PacedNative | Job::PacedAws => Stage::PacedJob,
            Job::LightNative | Job::LightAws | Job::SteadyNative => Stage::LightJob,
            Job::StoredNative | Job::StoredAws => Stage::StoredJob,
            _ => Stage::JobCosts,
        }
    }

    /// The length of the measured period.
    pub fn seconds(self, options: &Options, suite: Suite) -> u32 {
        let sustained = options.sustained_seconds(suite);
        match self {
            Job::PacedNative | Job::PacedAws => sustained,
            _ => (sustained / 3).max(10),
        }
    }

    /// The shards of its stream, unless it uses that of the whole job.
    fn own_shards(self) -> Option<u32> {
        match self {
            Job::Shards100 | Job::SubscribedShards100 => Some(100),
            Job::Shards1000 | Job::SubscribedShards1000 => Some(1000),
            Job::FullShards | Job::SubscribedFullShards => Some(9),
            Job::EncryptedNative => Some(SHARDS),
            _ => None,
        }
    }
}

/// Creates the step's own stream if it has one, and returns the client's command.
pub fn prepare(
    harness: &Harness,
    deployment: &mut Deployment,
    job: Job,
    step: &Step,
    samples: &Samples,
) -> anyhow::Result<String> {
    let mut line = command(deployment, step.load, &step.setting);
    if let Some(shards) = job.own_shards() {
        let stream = format!(" --stream {job:?} --shards {shards}");
        deployment.run(&format!("stream{stream} --encrypted {}", job == Job::EncryptedNative))?;
        line += &stream;
    }
    if matches!(job, Job::PacedNative | Job::PacedAws) {
        let rate = slowest_rate(samples).context("the maximum rate is missing")?;
        line += &format!(" --records-per-second {:.0}", rate / 2.0);
    }
    let (warm_up, seconds) = match step.round {
        _ if harness.options.trial => (1, TRIAL_SECONDS),
        TRYOUT => (3, TRYOUT_SECONDS),
        _ => (5, job.seconds(&harness.options, harness.suite)),
    };
    Ok(format!("{line} --warm-up-seconds {warm_up} --seconds {seconds}"))
}

/// The client's command for the stream of the whole job, without a length.
pub fn command(deployment: &Deployment, load: Load, setting: &str) -> String {
    let addresses = deployment::joined(if load.0.is_ours() { &deployment.extra } else { &deployment.addresses });
    format!("{} --address {addresses} --events events.jsonl --records 500 {setting}", load.command())
}

/// The lowest median of all systems, builds and APIs, so that all get the same paced load.
fn slowest_rate(samples: &Samples) -> Option<f64> {
    let steps = samples.0.iter().map(|sample| &sample.step);
    let steps = steps.filter(|step| matches!(step.load.1, Work::Job(Job::Native | Job::Aws)));
    let figures = steps.map(|step| Figure { build: step.build, load: step.load, metric: Metric::Rate });
    figures.filter_map(|figure| samples.spread(figure)).map(|spread| spread.median).min_by(f64::total_cmp)
}

pub fn write_certificate(folder: &Path) -> anyhow::Result<()> {
    const REQUEST: &str = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost \
        -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1,DNS:localhost";
    let mut openssl = Command::new("openssl");
    openssl.current_dir(folder).args(REQUEST.split(' ')).args(["-out", CERTIFICATE, "-keyout", KEY]);
    ensure!(workspace::works(&mut openssl), "cannot create a certificate: install OpenSSL 3");
    let both = [fs::read(folder.join(KEY))?, fs::read(folder.join(CERTIFICATE))?].concat();
    Ok(fs::write(folder.join(KEY_STORE), both)?)
}

#[cfg(test)]
mod tests {
    use super::super::{plan, rows};
    use super::*;

    #[test]
    fn the_paced_job_follows_the_repeats_of_the_slowest_system() {
        let options = Options::parse(&["--only", "job-paced"]).unwrap();
        let loads = rows::loads(&rows::select(Suite::Compare, &options).unwrap(), Suite::Compare);
        let mut steps = plan::steps(&loads, Suite::Compare, &options);
        steps.truncate(steps.iter().position(|step| step.load.1.is_open_loop()).unwrap());
        let samples = Samples::filled(&steps, |step| match step.round {
            TRYOUT => 1.0,
            round if step.load.0.is_kafka() => 10.0 * round as f64,
            _ => 50.0,
        });
        assert_eq!(slowest_rate(&samples), Some(20.0));
    }
}
