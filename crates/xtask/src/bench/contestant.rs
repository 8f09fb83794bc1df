//! The single-node contestants, their durability and their commands.

use super::{Harness, rivals};
use anyhow::bail;
use std::fs;
use std::path::Path;
use std::process::Command;

/// The credential that the load generator's `sigv4.rs` signs with.
const CREDENTIAL: &str = "access_key = \"benchaccesskey\"\nsecret_key = \"bench-secret-key\"";

/// A single-node server under test.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Contestant {
    /// Anabranch.
    Anabranch,
    /// ferrokinesis without a state directory.
    FerrokinesisMemory,
    /// ferrokinesis with a state directory.
    FerrokinesisDisk,
    /// kinesalite.
    Kinesalite,
    /// kinesis-mock.
    KinesisMock,
    /// moto.
    Moto,
    /// Parse, append, fdatasync and nothing else.
    NullPipeline,
    /// Reads the request and responds at once, which shows the load generator's limit.
    Sink,
}

impl Contestant {
    /// Anabranch and the emulators that `compare` measures.
    pub const EMULATORS: [Contestant; 6] = [
        Contestant::Anabranch,
        Contestant::FerrokinesisMemory,
        Contestant::FerrokinesisDisk,
        Contestant::Kinesalite,
        Contestant::KinesisMock,
        Contestant::Moto,
    ];

    /// The reference servers, which show the limits of the protocol, the disk and the client.
    pub const LIMITS: [Contestant; 2] = [Contestant::NullPipeline, Contestant::Sink];

    /// The contestants of `quick`, in table order.
    pub const ALL: [Contestant; 5] = [
        Contestant::Anabranch,
        Contestant::FerrokinesisMemory,
        Contestant::FerrokinesisDisk,
        Contestant::Kinesalite,
        Contestant::NullPipeline,
    ];

    /// Its name and version in the table.
    pub fn name(self) -> &'static str {
        match self {
            Contestant::Anabranch => "anabranch",
            Contestant::FerrokinesisMemory => "ferrokinesis 0.7.0, memory",
            Contestant::FerrokinesisDisk => "ferrokinesis 0.7.0, state dir",
            Contestant::Kinesalite => "kinesalite 3.3.3",
            Contestant::KinesisMock => "kinesis-mock 0.6.2",
            Contestant::Moto => "moto 5.2.5",
            Contestant::NullPipeline => "null pipeline",
            Contestant::Sink => "sink (client's limit)",
        }
    }

    /// What its acknowledgement guarantees.
    pub fn durability(self) -> &'static str {
        match self {
            Contestant::Anabranch => "1 node, fdatasync before every ack, signature verified",
            Contestant::FerrokinesisMemory | Contestant::Kinesalite | Contestant::KinesisMock | Contestant::Moto => {
                "memory of one process, signature not verified"
            }
            Contestant::FerrokinesisDisk => "1 node, its own log, signature not verified",
            Contestant::NullPipeline => "1 node, fdatasync before every ack, signature not verified, cannot be read",
            Contestant::Sink => "none",
        }
    }

    /// Whether it has streams that can be read.
    pub fn has_streams(self) -> bool {
        !matches!(self, Contestant::NullPipeline | Contestant::Sink)
    }

    /// Whether it reports its sync count at `/metrics`.
    pub fn counts_syncs(self) -> bool {
        matches!(self, Contestant::Anabranch | Contestant::NullPipeline)
    }

    /// Installs it if necessary.
    pub fn install(self, harness: &Harness) -> anyhow::Result<()> {
        match self {
            Contestant::FerrokinesisMemory | Contestant::FerrokinesisDisk => rivals::ferrokinesis(harness).map(drop),
            Contestant::Kinesalite => rivals::kinesalite(harness).map(drop),
            Contestant::KinesisMock => rivals::kinesis_mock(harness).map(drop),
            Contestant::Moto => rivals::moto(harness).map(drop),
            Contestant::Anabranch | Contestant::NullPipeline | Contestant::Sink => Ok(()),
        }
    }

    /// The command that serves on `port` with its data in `data`.
    pub fn command(self, harness: &Harness, data: &Path, port: u16) -> anyhow::Result<Command> {
        let port = port.to_string();
        let address = format!("127.0.0.1:{port}");
        let mut command = match self {
            Contestant::Anabranch => Command::new(&harness.server),
            Contestant::FerrokinesisMemory | Contestant::FerrokinesisDisk => {
                Command::new(rivals::ferrokinesis(harness)?)
            }
            Contestant::Kinesalite => Command::new(rivals::kinesalite(harness)?),
            Contestant::KinesisMock => Command::new("node"),
            Contestant::Moto => Command::new(rivals::moto(harness)?),
            Contestant::NullPipeline | Contestant::Sink => Command::new(&harness.client),
        };
        match self {
            Contestant::Anabranch => {
                let config = data.join("node.toml");
                fs::write(&config, node_config(data, &address)?)?;
                command.args(["server", "--config"]).arg(config)
            }
            Contestant::FerrokinesisMemory => command.args(ferrokinesis(&port)),
            Contestant::FerrokinesisDisk => {
                command.args(ferrokinesis(&port)).arg("--state-dir").arg(data.join("state"))
            }
            Contestant::Kinesalite => command.args(["--port", &port, "--createStreamMs", "5", "--shardLimit", "1000"]),
            // It loads its files from the working directory and also opens a TLS port.
            Contestant::KinesisMock => command
                .arg("main.js")
                .current_dir(rivals::kinesis_mock(harness)?)
                .envs([("KINESIS_MOCK_PLAIN_PORT", port.as_str()), ("KINESIS_MOCK_TLS_PORT", "0")])
                .envs([("SHARD_LIMIT", "1000"), ("CREATE_STREAM_DURATION", "5ms"), ("LOG_LEVEL", "ERROR")]),
            Contestant::Moto => command.args(["-p", &port]),
            Contestant::NullPipeline => {
                command.args(["null", "--address", &address, "--file"]).arg(data.join("null.log"))
            }
            Contestant::Sink => command.args(["sink", "--address", &address]),
        };
        Ok(command)
    }
}

fn ferrokinesis(port: &str) -> [&str; 6] {
    ["--port", port, "--create-stream-ms", "1", "--shard-limit", "1000"]
}

/// The default configuration, except for disabled limits and a quieter log.
fn node_config(data: &Path, address: &str) -> anyhow::Result<String> {
    let Some(data) = data.join("data").to_str().map(str::to_owned) else {
        bail!("{} is not valid UTF-8", data.display());
    };
    Ok(format!(
        "data_dir = {data:?}\nlisten = \"{address}\"\nlimits = \"off\"\n\n\
         [[credentials]]\n{CREDENTIAL}\n\n[cluster]\nbootstrap = true\n\n[telemetry]\nlog_filter = \"warn\"\n"
    ))
}
