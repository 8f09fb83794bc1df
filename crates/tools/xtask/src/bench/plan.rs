//! Lists the samples that a run must take, in order.

use super::loads::{Load, Stage};
use super::samples::{Build, Samples, Step, TRYOUT};
use super::{Options, Suite, settings};
use std::collections::BTreeSet;

/// A repeat has its load's first setting, which the winner of a tryout replaces.
pub fn steps(loads: &BTreeSet<Load>, suite: Suite, options: &Options) -> Vec<Step> {
    let mut steps = Vec::new();
    for load in loads.iter().copied() {
        let settings = settings::of(load);
        let step = |build, round, setting: &String| Step { build, load, round, setting: setting.clone() };
        if suite == Suite::Compare && settings.len() > 1 {
            steps.extend(settings.iter().map(|setting| step(Build::Current, TRYOUT, setting)));
        }
        // These stages take longest.
        let is_long = matches!(load.1.stage(), Stage::PacedJob | Stage::LightJob);
        let repeats = options.repeats().div_ceil(if is_long { 2 } else { 1 });
        for round in 1..=repeats {
            steps.push(step(Build::Current, round, &settings[0]));
            if options.baseline.is_some() && load.0.is_ours() && !load.1.has_queue() {
                steps.push(step(Build::Baseline, round, &settings[0]));
            }
        }
    }
    steps.sort_by(|a, b| {
        let turn_of = |step: &Step| {
            let api = matches!(step.load.1.stage(), Stage::Job | Stage::PacedJob).then_some(step.load.1);
            (step.load.0, step.build, api)
        };
        let turn = turn_of(a).cmp(&turn_of(b));
        // The order alternates, so that no system or API always follows the same other.
        let turn = if a.round % 2 == 0 { turn.reverse() } else { turn };
        (a.load.1.stage(), a.round).cmp(&(b.load.1.stage(), b.round)).then(turn)
    });
    steps
}

/// The step with the setting that it must use, given the tryouts so far.
pub fn resolve(step: &Step, samples: &Samples) -> Step {
    let best = samples.best_setting(step.load).filter(|_| step.round != TRYOUT);
    Step { setting: best.unwrap_or(&step.setting).to_owned(), ..step.clone() }
}

/// The steps without a sample.
pub fn missing(steps: &[Step], samples: &Samples) -> Vec<Step> {
    let resolved = steps.iter().map(|step| resolve(step, samples));
    resolved.filter(|step| !samples.0.iter().any(|sample| sample.step == *step)).collect()
}

#[cfg(test)]
mod tests {
    use super::super::job::Job;
    use super::super::loads::System::{JetStream, ThreeNodes};
    use super::super::loads::Work;
    use super::*;

    #[test]
    fn systems_and_builds_take_turns_after_the_tryout() {
        let loads = [ThreeNodes, JetStream].map(|system| Load(system, Work::Bulk)).into();
        let options = Options::parse(&["--baseline", "old"]).unwrap();
        let letter = |step: &Step| match (step.load.0, step.build) {
            _ if step.round == TRYOUT => '.',
            (JetStream, _) => 'J',
            (_, Build::Current) => 'A',
            (_, Build::Baseline) => 'B',
        };
        let order = |suite| steps(&loads, suite, &options).iter().map(letter).collect::<String>();
        assert_eq!(order(Suite::Compare), "......ABJJBAABJ");
        assert_eq!(order(Suite::Quick), "ABJJBAABJ");
    }

    #[test]
    fn our_two_apis_take_turns_at_being_first() {
        let loads = [Job::Native, Job::Aws].map(|job| Load(ThreeNodes, Work::Job(job)));
        let order: Vec<Load> =
            steps(&loads.into(), Suite::Quick, &Options::default()).iter().map(|step| step.load).collect();
        assert_eq!(order, [0, 1, 1, 0, 0, 1].map(|nth| loads[nth]));
    }

    #[test]
    fn a_repeat_with_a_losing_setting_is_missing() {
        let steps = steps(&[Load(JetStream, Work::Bulk)].into(), Suite::Compare, &Options::default());
        let samples = Samples::filled(&steps, |step| f64::from(step.setting == "--connections 4"));
        let settings: Vec<String> = missing(&steps, &samples).into_iter().map(|step| step.setting).collect();
        assert_eq!(settings, ["--connections 4"; 3]);
    }
}
