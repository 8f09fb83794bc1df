//! Runs the steps of a command and reports the time of each. Later steps still run after a failure.

use crate::repeat::Repeat;
use anyhow::bail;
use std::thread;
use std::time::Instant;

/// The steps of one command so far.
pub struct Steps {
    command: &'static str,
    started: Instant,
    finished: Vec<Finished>,
}

struct Finished {
    name: &'static str,
    seconds: f64,
    /// What to do next, if the step has failed.
    remedy: Option<String>,
}

impl Steps {
    pub fn of(command: &'static str) -> Steps {
        Steps { command, started: Instant::now(), finished: Vec::new() }
    }

    /// Runs a step, and returns whether it has passed. `next` is what to do when it fails.
    pub fn run(&mut self, name: &'static str, next: &str, step: impl FnOnce() -> anyhow::Result<()>) -> bool {
        eprintln!("-- {}: {name}", self.command);
        let started = Instant::now();
        let result = step();
        let seconds = started.elapsed().as_secs_f64();

        match &result {
            Ok(()) => eprintln!("-- {}: {name}: passed in {seconds:.1} s", self.command),
            Err(error) if error.is::<Repeat>() => {
                eprintln!("-- {}: {name}: FAILED after {seconds:.1} s. Repeat it: {error}", self.command)
            }
            Err(error) => eprintln!("-- {}: {name}: FAILED after {seconds:.1} s: {error:#}", self.command),
        }
        let remedy = result.as_ref().err().map(|error| match error.downcast_ref::<Repeat>() {
            Some(repeat) => repeat.to_string(),
            None => next.to_owned(),
        });
        self.finished.push(Finished { name, seconds, remedy });
        result.is_ok()
    }

    /// Runs the steps of `background` at the lowest priority, in the CPU time that those of `foreground` leave.
    pub fn overlap(&mut self, background: impl FnOnce(&mut Steps) + Send, foreground: impl FnOnce(&mut Steps)) {
        let mut others = Steps::of(self.command);
        thread::scope(|scope| {
            scope.spawn(|| {
                // On Linux this affects only this thread and the processes that it starts.
                if let Err(error) = rustix::process::nice(19) {
                    eprintln!("   cannot lower the priority: {error}");
                }
                background(&mut others);
            });
            foreground(self);
        });
        self.finished.extend(others.finished);
    }

    fn summary(&self) -> String {
        let line = |Finished { name, seconds, remedy }: &Finished| match remedy {
            None => format!("   {name:<18} passed {seconds:7.1} s\n"),
            Some(remedy) => format!("   {name:<18} FAILED {seconds:7.1} s   next: {remedy}\n"),
        };
        self.finished.iter().map(line).collect()
    }

    /// Ends the command with each step's result and time.
    ///
    /// # Errors
    /// Names the steps that failed.
    pub fn finish(self) -> anyhow::Result<()> {
        let seconds = self.started.elapsed().as_secs_f64();
        eprint!("-- {}: results\n{}", self.command, self.summary());
        let failed = Vec::from_iter(self.finished.iter().filter(|step| step.remedy.is_some()).map(|step| step.name));
        if !failed.is_empty() {
            bail!("{} failed after {seconds:.1} s in: {}", self.command, failed.join(", "));
        }
        eprintln!("-- {}: passed in {seconds:.1} s", self.command);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overlapping_steps_run_at_once_and_each_can_fail_the_command() {
        let both = std::sync::Barrier::new(2);
        let fail = || {
            both.wait();
            bail!("broken")
        };
        let mut steps = Steps::of("example");
        steps.overlap(|steps| assert!(!steps.run("behind", "", fail)), |steps| assert!(!steps.run("ahead", "", fail)));
        assert!(steps.finish().unwrap_err().to_string().ends_with("in: ahead, behind"));
    }

    #[test]
    fn a_failed_step_fails_the_command_but_not_the_steps_after_it() {
        let mut steps = Steps::of("example");
        let mut later_ran = false;
        steps.run("first", "do this", || bail!("broken"));
        steps.run("second", "do that", || {
            later_ran = true;
            Ok(())
        });
        assert!(later_ran);
        let summary = steps.summary();
        let words = summary.split_whitespace().filter(|word| word.parse::<f64>().is_err());
        assert_eq!(Vec::from_iter(words).join(" "), "first FAILED s next: do this second passed s");
        assert!(steps.finish().unwrap_err().to_string().ends_with("in: first"));
    }
}
