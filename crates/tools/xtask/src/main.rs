//! The project's commands, run as `cargo xtask COMMAND`. Start at `command.rs`.
//!
//! Each command has one file. The crate has few dependencies so that it builds in seconds.
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a command prints to its terminal")]
#![allow(clippy::disallowed_methods, reason = "a command measures real time and is never simulated")]

mod bench;
mod build;
mod chaos;
mod command;
mod conda;
mod deny;
mod dist;
mod fix;
mod fuzz;
mod guided;
mod javascript;
mod last_release;
mod layers;
mod machine;
mod macos;
mod packages;
mod prerequisites;
mod probe;
mod python;
mod release;
mod repeat;
mod rocksdb;
mod run;
mod rust_tests;
mod scripts;
mod show;
mod sim;
mod skips;
mod soak;
mod steps;
mod suites;
mod test;
mod tidy;
mod verify;
mod workspace;

use command::Command;
use std::process::ExitCode;

fn main() -> ExitCode {
    let command = match Command::parse(std::env::args().skip(1)) {
        Ok(command) => command,
        Err(misuse) => {
            eprintln!("{}\n\nerror: {misuse}", command::USAGE);
            return ExitCode::from(2);
        }
    };
    match workspace::Workspace::find().and_then(|workspace| command.execute(&workspace)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}
