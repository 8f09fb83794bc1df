//! The command line of xtask.

use crate::workspace::Workspace;
use crate::{
    bench, build, chaos, dist, fix, fuzz, last_release, layers, python, release, run, show, sim, soak, test, tidy,
    verify,
};

/// What `cargo xtask` and a misused command print.
pub const USAGE: &str = "\
usage: cargo xtask <command>

  run [-- ARGS]         build an unoptimised server and run `anabranch dev ARGS`
    --optimised         build a faster server, which takes longer
  test [--full] [PART]  run the fast or the full test tier, or one part: rust, aws, sim, chaos, clients or macos
    --no-skips          fail if this machine lacks what a test needs, as the full tier does
  test PART -- ARGS     run the fast or slow tests that ARGS select for pytest, nextest or the simulator
    --full              give pytest an optimised server
  build [--release]     build the server; its path is the last line of stdout
  build --last-release  the same for the last release, which the upgrade tests start from
  dist [--server PATH]  package a profile-guided build, or that binary, and the chart into target/dist
  release build         build this platform's packages; on Linux with Docker, for glibc 2.28
  release assemble      collect target/platforms into target/dist, and add a two-architecture image
  release draft         attach the assembled files to a draft release on GitHub
  release publish DIR REPOSITORY
                        push the image and the chart of the release in DIR to a container registry
  bench turns           compare the CPU time of two servers for the same work, also on a busy machine
  bench quick           measure throughput, latency and CPU on one and three nodes (30 minutes)
  bench compare         the same against ferrokinesis, JetStream and Kafka (over 2 hours)
  bench connections     measure the memory of idle connections (10 minutes)
  bench consumers       measure consumer groups and conditional writes on three nodes (2 minutes)
  bench clients         compare our clients with KPL and MultiLangDaemon (2 minutes)
  bench libraries       compare our clients with those of Kafka and the AWS SDKs (10 minutes)
  bench agent           measure the agent's memory with 100 files (1 minute)
  bench catalog         compare the CPU time of CreateStream at 100 and 10,000 streams (up to 5 minutes)
  bench backup          measure the lag of a continuous backup, and two restores
  bench site            measure the time and the loss of a switch to a second site
  bench mirror          measure the rate, memory and lag of a mirror (2 minutes)
  bench lags            measure the cost of reporting the lags of KCL applications
  bench isolation       measure a quiet team beside every mistake of a noisy one (5 minutes)
  bench scale           measure a stream on 3, 6 and 12 nodes (12 minutes); takes --server and --megabits
  bench tier            measure uploads to object storage and reads from it (12 minutes); takes --server and --client
  show [NAME]           run one long-running test, or list them
  sim [--seeds A..B]    simulate whole clusters; --seed N runs one and keeps its trace
  chaos [--minutes M]   kill, pause and replace real nodes under load; --seed N repeats a run
    --slow-network      add changing delay, bandwidth and packet loss
    --splits            split replication groups every few seconds
    --server PATH       use this server instead of building one
  soak [--minutes M]    upgrade, reshard and kill three nodes with most features on (2 hours); takes --seed and --server
  fuzz [TARGET...]      fuzz the parsers; --minutes M sets the time, --grow keeps inputs that reach new code
  screenshot            regenerate the pictures of the web console and of a trace
  verify [--quick]      check formatting, lints and project rules; never edits
  fix                   apply the automatic fixes for what verify reports
  layers                check that each crate uses only lower layers
  tidy                  check file sizes, indexes, links and documented metrics

options of bench turns, bench quick and bench compare:
    --only ROW[,ROW]    measure only these rows, or the part whole-job or single-loads
    --repeats N         measure each load N times instead of 3
    --seconds N         write for N seconds instead of 60, or 10 in quick; not in turns
    --resume            take only the samples that the last run lacks; not in turns
    --baseline PATH     also measure this server, by turns
    --server PATH       use this server instead of building one
    --client PATH       use this load generator instead of building one
    --round-trip MS     delay the links between nodes; not in compare
    --megabits N        limit each link to N Mbit/s; not in compare
    --as-built          use the server and the load generator of the last build
    --trial             run each load and setting for a few seconds";

/// The benchmarks that are one file for pytest, by name.
const BENCH_SCRIPTS: &[(&str, &str)] = &[
    ("agent", "tests/aws/agent/bench_agent.py"),
    ("backup", "tests/aws/backup/bench_backup.py"),
    ("catalog", "tests/aws/capacity/bench_catalog.py"),
    ("clients", "tests/clients/bench/bench_clients.py"),
    ("connections", "tests/aws/capacity/bench_connections.py"),
    ("consumers", "tests/aws/consumer_groups/bench_consumers.py"),
    ("isolation", "tests/aws/capacity/bench_isolation.py"),
    ("lags", "tests/aws/monitoring/bench_lags.py"),
    ("libraries", "tests/clients/bench/bench_libraries.py"),
    ("mirror", "tests/aws/mirror/bench_mirror.py"),
    ("site", "tests/aws/backup/bench_site.py"),
];

#[derive(Debug, PartialEq, Eq)]
pub enum Command {
    Run { optimised: bool, args: Vec<String> },
    Test { part: Option<test::Part>, tier: test::Tier },
    TestSelected { part: test::Part, tier: test::Tier, args: Vec<String> },
    Build { release: bool },
    BuildLastRelease,
    Dist { server: Option<String> },
    ReleaseBuild,
    ReleaseAssemble,
    ReleaseDraft,
    ReleasePublish { folder: String, repository: String },
    Bench { what: bench::Suite, options: bench::Options },
    BenchScript { path: &'static str },
    BenchScale { options: bench::Options },
    BenchTier { options: bench::Options },
    Show { name: Option<String> },
    Sim { words: Vec<String> },
    Chaos { words: Vec<String> },
    Soak { words: Vec<String> },
    Fuzz { words: Vec<String> },
    Screenshot,
    Verify { quick: bool },
    Fix,
    Layers,
    Tidy,
    Help,
}

impl Command {
    /// Reads the arguments that follow `cargo xtask`.
    ///
    /// # Errors
    /// One line that names the argument which is not understood.
    pub fn parse(args: impl Iterator<Item = String>) -> Result<Command, String> {
        let args: Vec<String> = args.collect();
        let words: Vec<&str> = args.iter().map(String::as_str).collect();
        match words.as_slice() {
            [] | ["help" | "--help" | "-h"] => Ok(Command::Help),
            ["run", rest @ ..] => {
                let options = rest.strip_prefix(&["--optimised"]);
                let args = match options.unwrap_or(rest) {
                    [] => Vec::new(),
                    ["--", args @ ..] => args.iter().map(|word| (*word).to_owned()).collect(),
                    [other, ..] => {
                        return Err(format!("run: put arguments of `anabranch dev` after `--`, found {other:?}"));
                    }
                };
                Ok(Command::Run { optimised: options.is_some(), args })
            }
            ["test", rest @ ..] => Command::parse_test(rest),
            ["build"] => Ok(Command::Build { release: false }),
            ["build", "--release"] => Ok(Command::Build { release: true }),
            ["build", "--last-release"] => Ok(Command::BuildLastRelease),
            ["dist"] => Ok(Command::Dist { server: None }),
            ["dist", "--server", path] => Ok(Command::Dist { server: Some((*path).to_owned()) }),
            ["release", "build"] => Ok(Command::ReleaseBuild),
            ["release", "assemble"] => Ok(Command::ReleaseAssemble),
            ["release", "draft"] => Ok(Command::ReleaseDraft),
            ["release", "publish", folder, repository] => {
                Ok(Command::ReleasePublish { folder: (*folder).to_owned(), repository: (*repository).to_owned() })
            }
            ["bench", name] if let Some(&(_, path)) = BENCH_SCRIPTS.iter().find(|script| script.0 == *name) => {
                Ok(Command::BenchScript { path })
            }
            ["bench", "scale", options @ ..] => Ok(Command::BenchScale { options: bench::scale::parse(options)? }),
            ["bench", "tier", options @ ..] => Ok(Command::BenchTier { options: bench::tier::parse(options)? }),
            ["bench", what, options @ ..] => {
                Ok(Command::Bench { what: bench::Suite::parse(what)?, options: bench::Options::parse(options)? })
            }
            ["show"] => Ok(Command::Show { name: None }),
            ["show", name] => Ok(Command::Show { name: Some((*name).to_owned()) }),
            ["sim", ..] => Ok(Command::Sim { words: args[1..].to_vec() }),
            ["chaos", ..] => Ok(Command::Chaos { words: args[1..].to_vec() }),
            ["soak", ..] => Ok(Command::Soak { words: args[1..].to_vec() }),
            ["fuzz", ..] => Ok(Command::Fuzz { words: args[1..].to_vec() }),
            ["screenshot"] => Ok(Command::Screenshot),
            ["verify"] => Ok(Command::Verify { quick: false }),
            ["verify", "--quick"] => Ok(Command::Verify { quick: true }),
            ["fix"] => Ok(Command::Fix),
            ["layers"] => Ok(Command::Layers),
            ["tidy"] => Ok(Command::Tidy),
            _ => Err(format!("unknown command: {}", args.join(" "))),
        }
    }

    fn parse_test(words: &[&str]) -> Result<Command, String> {
        let mut halves = words.splitn(2, |word| *word == "--");
        let own = halves.next().unwrap_or_default();
        let args = Vec::from_iter(halves.flatten().map(|word| (*word).to_owned()));

        let tier = match ["--full", "--no-skips"].map(|option| own.contains(&option)) {
            [true, _] => test::Tier::Full,
            [false, true] => test::Tier::FastWithoutSkips,
            [false, false] => test::Tier::Fast,
        };
        let names: Vec<_> = own.iter().filter(|word| !["--full", "--no-skips"].contains(word)).collect();
        let part = match names.as_slice() {
            [] => None,
            [name] if let Some(part) = test::Part::parse(name) => Some(part),
            other => return Err(format!("test: unknown part {other:?}. Put the names of tests after `PART --`")),
        };

        match part {
            _ if args.is_empty() => Ok(Command::Test { part, tier }),
            Some(part) => Ok(Command::TestSelected { part, tier, args }),
            None => Err("test: name a part before `--`, such as rust or aws".to_owned()),
        }
    }

    pub fn execute(self, workspace: &Workspace) -> anyhow::Result<()> {
        match self {
            Command::Run { optimised, args } => run::run(workspace, optimised, &args),
            Command::Test { part, tier } => test::test(workspace, part, tier),
            Command::TestSelected { part, tier, args } => test::selected(workspace, part, tier, &args),
            Command::Build { release } => build::build(workspace, release),
            Command::BuildLastRelease => {
                last_release::server(workspace, build::Profile::Dev).map(|path| println!("{}", path.display()))
            }
            Command::Dist { server } => dist::dist(workspace, server.as_deref()),
            Command::ReleaseBuild => release::build(workspace),
            Command::ReleaseAssemble => release::assemble(workspace),
            Command::ReleaseDraft => release::draft(workspace),
            Command::ReleasePublish { folder, repository } => release::publish(workspace, &folder, &repository),
            Command::Bench { what, options } => bench::bench(workspace, what, options),
            Command::BenchScale { options } => bench::scale::run(workspace, options),
            Command::BenchTier { options } => bench::tier::run(workspace, options),
            Command::BenchScript { path } => python::pytest(workspace, build::Profile::Release, &[path, "-s"], &[]),
            Command::Show { name } => show::show(workspace, name.as_deref()),
            Command::Sim { words } => sim::sim(workspace, &words),
            Command::Chaos { words } => chaos::chaos(workspace, &words),
            Command::Soak { words } => soak::soak(workspace, &words),
            Command::Fuzz { words } => fuzz::fuzz(workspace, &words),
            Command::Screenshot => test::screenshot(workspace),
            Command::Verify { quick } => verify::verify(workspace, quick),
            Command::Fix => fix::fix(workspace),
            Command::Layers => layers::check(workspace),
            Command::Tidy => tidy::check(workspace),
            Command::Help => {
                println!("{USAGE}");
                Ok(())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Command, String> {
        Command::parse(line.split_whitespace().map(str::to_owned))
    }

    #[test]
    fn run_passes_on_the_arguments_after_the_dashes() {
        let args = vec!["--listen".to_owned(), "127.0.0.1:0".to_owned()];
        assert_eq!(parse("run -- --listen 127.0.0.1:0"), Ok(Command::Run { optimised: false, args: args.clone() }));
        assert_eq!(parse("run --optimised -- --listen 127.0.0.1:0"), Ok(Command::Run { optimised: true, args }));
        assert_eq!(parse("run --optimised"), Ok(Command::Run { optimised: true, args: Vec::new() }));
        assert!(parse("run --listen 127.0.0.1:0").is_err());
    }

    #[test]
    fn a_tier_and_a_part_are_read_in_any_order() {
        assert_eq!(parse("test"), Ok(Command::Test { part: None, tier: test::Tier::Fast }));
        assert_eq!(parse("test --no-skips"), Ok(Command::Test { part: None, tier: test::Tier::FastWithoutSkips }));
        assert_eq!(parse("test --full --no-skips"), Ok(Command::Test { part: None, tier: test::Tier::Full }));
        assert_eq!(parse("test aws --full"), Ok(Command::Test { part: Some(test::Part::Aws), tier: test::Tier::Full }));
        assert_eq!(parse("test --full aws"), parse("test aws --full"));
        assert!(parse("test --ful").is_err());
    }

    #[test]
    fn the_arguments_after_the_dashes_belong_to_the_runner_of_a_part() {
        let args = ["--full", "--", "a"].map(String::from).to_vec();
        let selected = Command::TestSelected { part: test::Part::Aws, tier: test::Tier::Fast, args };
        assert_eq!(parse("test aws -- --full -- a"), Ok(selected));
        assert_eq!(parse("test aws --"), parse("test aws"));
        assert!(parse("test -- a").unwrap_err().contains("name a part"));
    }

    #[test]
    fn an_unknown_command_is_named() {
        assert_eq!(parse("tset"), Err("unknown command: tset".to_owned()));
        assert!(parse("verify --fast").is_err());
    }

    #[test]
    fn every_command_of_the_usage_is_understood() {
        for line in USAGE.lines().filter(|line| line.starts_with("  ") && !line.starts_with("    ")) {
            let words: Vec<&str> = line.split_whitespace().take_while(|word| !word.starts_with('[')).collect();
            let known = (1..=words.len()).any(|count| parse(&words[..count].join(" ")).is_ok());
            assert!(known, "{line}");
        }
    }
}
