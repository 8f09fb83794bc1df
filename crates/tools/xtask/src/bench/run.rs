//! Takes the samples of a plan, and starts and stops the systems between them.

use super::deployment::Deployment;
use super::journal::Journal;
use super::loads::{Load, Stage, System};
use super::samples::{Build, Sample, Samples, Step, TRYOUT};
use super::{Harness, anabranch, idle_machine, kafka, measure, plan, rivals, tables};
use anyhow::Context;
use rustix::process::Signal;
use serde_json::{Value, json};
use std::time::Instant;

struct Run<'a> {
    harness: &'a Harness<'a>,
    /// The system whose turn it is, and the step that started it.
    turn: Option<(Step, Deployment)>,
    /// Kafka between its turns: warm and without a topic. It is paused while another system runs.
    kafka: Option<Deployment>,
}

/// Takes the samples that `journal` lacks, and returns all. A failed sample stays missing, and the run continues.
pub fn take(harness: &Harness, steps: &[Step], journal: &mut Journal) -> anyhow::Result<Samples> {
    let mut run = Run { harness, turn: None, kafka: None };
    let mut samples = Samples::default();
    let started = Instant::now();
    for (index, step) in steps.iter().enumerate() {
        let step = plan::resolve(step, &samples);
        let seconds = started.elapsed().as_secs();
        eprintln!("{:>2}:{:02} {}/{} {}", seconds / 60, seconds % 60, index + 1, steps.len(), tables::step_name(&step));
        if journal.report(&step).is_none() {
            run.prepare(&step, journal).context("the run has stopped, and --resume continues it")?;
            let line = run.sample(&step, &samples).unwrap_or_else(|error| {
                eprintln!("        FAILED: {error:#}; the servers' logs are in {}/logs", harness.folder.display());
                json!({ "error": format!("{error:#}") })
            });
            journal.add_step(&step, line)?;
        }
        if let Some(report) = journal.report(&step) {
            let sample = Sample { step, report };
            eprintln!("        {}", tables::summary(&sample));
            samples.0.push(sample);
        } else {
            run.end_turn();
        }
    }
    Ok(samples)
}

impl Run<'_> {
    /// Ends the previous turn, unless `step` belongs to it. An error here would recur for every later step.
    fn prepare(&mut self, step: &Step, journal: &mut Journal) -> anyhow::Result<()> {
        let turn_of = |step: &Step| (step.load.1.stage(), step.round, step.load.0, step.build);
        let is_job = step.load.1.is_job();
        let shares_stream = match step.load.1.stage() {
            Stage::Bursts | Stage::Reads(_) => true,
            Stage::Writes(_) | Stage::StoredJob | Stage::LightJob => false,
            // Ageing our nodes is slow. Kafka's fetchers are set with a new topic.
            Stage::Job | Stage::PacedJob | Stage::JobCosts => step.load.0.is_ours(),
        };
        if shares_stream && self.turn.as_ref().is_some_and(|(first, _)| turn_of(first) == turn_of(step)) {
            return Ok(());
        }
        self.end_turn();
        self.kafka = self.kafka.take().filter(|brokers| brokers.is_for_job == is_job);
        if step.load.0.is_kafka() && self.kafka.is_none() {
            let brokers = self.kafka.insert(kafka::start(self.harness, is_job).context("start Kafka")?);
            let started = Instant::now();
            let rates = kafka::warm_up(self.harness, brokers).context("warm up Kafka")?;
            journal.add(json!({ "warm_up_seconds": started.elapsed().as_secs(), "rates": rates }))?;
        }
        if let Some(brokers) = &self.kafka {
            brokers.signal(if step.load.0.is_kafka() { Signal::CONT } else { Signal::STOP })?;
        }
        if !self.harness.options.trial && step.round != TRYOUT {
            idle_machine::wait_for_cpus()?;
        }
        Ok(())
    }

    fn sample(&mut self, step: &Step, samples: &Samples) -> anyhow::Result<Value> {
        if let Some((_, deployment)) = &mut self.turn {
            return measure::sample(self.harness, deployment, step, samples);
        }
        let deployment = self.start(step)?;
        let (_, deployment) = self.turn.insert((step.clone(), deployment));
        if let Stage::Reads(work) = step.load.1.stage() {
            measure::write_backlog(self.harness, deployment, Load(step.load.0, work)).context("write the backlog")?;
        }
        measure::sample(self.harness, deployment, step, samples)
    }

    /// Returns the step's system with an empty stream.
    fn start(&mut self, step: &Step) -> anyhow::Result<Deployment> {
        let harness = self.harness;
        let baseline = harness.options.baseline.as_ref().filter(|_| step.build == Build::Baseline);
        match step.load.0 {
            System::Disk => Deployment::new(harness, System::Disk, 0),
            System::Ferrokinesis => rivals::start_ferrokinesis(harness),
            System::JetStream => rivals::start_jetstream(harness),
            System::Kafka(_) | System::SyncedKafka(_) => {
                let mut brokers = self.kafka.take().context("Kafka is not running")?;
                kafka::create_topic(&mut brokers, step.load, &step.setting)?;
                Ok(brokers)
            }
            _ => anabranch::start(harness, step.load, baseline.unwrap_or(&harness.server)),
        }
    }

    /// Deletes the turn's data. Only Kafka keeps running.
    fn end_turn(&mut self) {
        if let Some((_, mut brokers)) = self.turn.take().filter(|(step, _)| step.load.0.is_kafka()) {
            match kafka::delete_topic(&mut brokers) {
                Ok(()) => self.kafka = Some(brokers),
                Err(error) => eprintln!("        Kafka will be restarted: {error:#}"),
            }
        }
    }
}
