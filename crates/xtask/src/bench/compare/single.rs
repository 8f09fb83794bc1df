//! The single-node comparison over AWS JSON: Anabranch, the emulators and the reference servers.

use super::super::Harness;
use super::super::cell::{self, Load};
use super::super::contestant::Contestant;
use super::super::server::{self, Server};
use super::participant::Participant;
use super::results::{Label, Results};
use anyhow::Context;

/// The loads and their table titles.
pub const LOADS: [(&str, Load); 3] = [
    ("PutRecords 500 × 1 KiB, 8 connections", Load::Put { records: 500, connections: 8 }),
    ("PutRecords 100 × 1 KiB, 16 connections", Load::Put { records: 100, connections: 16 }),
    ("GetRecords catch-up, 8 connections", Load::Read { connections: 8 }),
];

impl Participant for Contestant {
    fn title(self) -> String {
        self.name().to_owned()
    }

    fn is_ours(self) -> bool {
        self == Contestant::Anabranch
    }

    fn prepare(self, harness: &Harness) -> anyhow::Result<()> {
        self.install(harness)
    }

    fn measure(self, harness: &Harness, results: &mut Results) -> anyhow::Result<()> {
        let server = Server::start(harness, self, server::SHARDS)?;
        results.started(self.name(), &server.command_line);
        for (title, load) in LOADS {
            if matches!(load, Load::Read { .. }) && !self.has_streams() {
                continue;
            }
            let sample = cell::run(harness, &server, load).context(title)?;
            let label =
                Label { title, contestant: self.title(), method: "AWS JSON".to_owned(), durability: self.durability() };
            results.add(&label, sample);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn titles_are_the_names_of_their_loads() {
        for (title, load) in LOADS {
            assert_eq!(title, load.name());
        }
    }
}
