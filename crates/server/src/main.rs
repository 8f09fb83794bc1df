//! The `anabranch` binary. Exit codes: 0 success, 1 failure, 2 invalid command line or configuration.

use anabranch_server::cli::{Cli, Command, ConfigCommand};
use anabranch_server::config::{ConfigError, EXAMPLE};
use anabranch_server::{commands, parent, syncs};
use std::io::Write;
use std::process::ExitCode;

/// glibc's allocator keeps the memory that large requests free. jemalloc returns it to the system.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// jemalloc's settings. The memory budget depends on them (docs/internals/design/memory.md).
///
/// Small allocations have four arenas, and large buffers share one with huge pages. A background thread
/// returns free pages to the system within ten seconds. Until then, new buffers reuse them, and the kernel need not
/// clear fresh ones. jemalloc reads this symbol as a C string before `main`.
#[cfg(target_env = "gnu")] // The background thread does not work with musl.
#[allow(unsafe_code, reason = "an exported symbol is the only way to configure jemalloc for every kind of install")]
#[unsafe(export_name = "_rjem_malloc_conf")]
static MALLOC_CONF: &u8 = {
    macro_rules! settings {
        ($oversize_bytes:literal) => {
            concat!(
                "narenas:4,oversize_threshold:",
                $oversize_bytes,
                ",huge_arena_pac_thp:true,metadata_thp:always,background_thread:true,max_background_threads:1,",
                "dirty_decay_ms:10000,muzzy_decay_ms:0\0"
            )
        };
    }
    // jemalloc ignores a threshold below four pages, and assumes pages of 64 KiB on arm64.
    let settings = if cfg!(target_arch = "aarch64") { settings!(262144) } else { settings!(65536) };
    &settings.as_bytes()[0]
};

const FAILED: u8 = 1;
const WRONG_USAGE: u8 = 2;

fn main() -> ExitCode {
    let cli = Cli::of_process();
    match execute(cli.command) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            report(&error);
            if let Some(failure) = error.downcast_ref::<anabranch_cli::Failure>() {
                return ExitCode::from(failure.exit_code);
            }
            ExitCode::from(if error.is::<ConfigError>() { WRONG_USAGE } else { FAILED })
        }
    }
}

fn execute(command: Command) -> anyhow::Result<()> {
    match command {
        Command::Dev(args) => {
            parent::end_with_parent(args.ephemeral)?;
            if args.ephemeral {
                syncs::skip();
            }
            match args.nodes {
                Some(nodes) => commands::dev_cluster::run(&args, nodes),
                None => commands::serve::serve(&commands::config::of_dev(*args)?),
            }
        }
        Command::Server(args) => commands::serve::serve(&commands::config::of_server(args)?),
        Command::Client(command) => Ok(anabranch_cli::run(*command)?),
        Command::Completions { shell } => commands::completions::completions(shell),
        Command::Config(ConfigCommand::Example) => print(EXAMPLE),
        Command::Config(ConfigCommand::Check(args)) => print(&commands::config::check(args)?),
        // A new key that is not read is a failure.
        Command::Key(command) => Ok(std::io::stdout().write_all(commands::key::key(&command)?.as_bytes())?),
        Command::User(command) => print(&commands::user::user(&command)?),
    }
}

/// A closed pipe is no error.
fn print(text: &str) -> anyhow::Result<()> {
    match std::io::stdout().write_all(text.as_bytes()) {
        Err(error) if error.kind() != std::io::ErrorKind::BrokenPipe => Err(error.into()),
        _ => Ok(()),
    }
}

#[allow(clippy::print_stderr, reason = "the log is already closed")]
fn report(error: &anyhow::Error) {
    // A full pipe must not block the exit.
    if anabranch_telemetry::stderr_is_writable() {
        eprintln!("error: {error:#}");
    }
}
