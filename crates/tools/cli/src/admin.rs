//! The admin commands. They use a node's admin API and its `/status` endpoint.

mod backup;
mod balance;
mod client;
mod confirm_clock;
mod group;
mod health;
mod node;
mod pods;
mod recover;
mod scale_in;
pub(crate) mod text;
mod upgrade;
mod waiting;

pub(crate) use backup::InvalidStore;
pub use backup::S3_KEY_VARIABLES;
pub use client::{CallError, fetch_status};

use crate::args::{Connection, Listing, or_default_endpoint, variable};
use crate::output;
use crate::profile::{Profile, Site};
use crate::times::{FROM, StartArg, start};
use anabranch_admin_api::{Empty, HotShards, NodeStatus, SHARD_HOT};
use anabranch_client::ClientConfig;
use clap::{Args, Subcommand};
use client::AdminClient;
use serde::Serialize;
use std::ffi::OsString;
use std::str::FromStr;
use std::sync::OnceLock;

#[derive(Debug, Subcommand)]
pub enum AdminCommand {
    /// Show a node's status, its replication groups and shard placement.
    Status(ClientArgs),
    /// Check that every node is up and every group has a leader and all its replicas. Exits with 1 if not.
    Health(health::HealthArgs),
    /// List, drain or decommission the nodes of a cluster.
    #[command(subcommand)]
    Node(node::NodeCommand),
    /// List, verify, split or recover replication groups, or move a replica.
    #[command(subcommand)]
    Group(group::GroupCommand),
    /// Pause or resume the balancing of replicas and leaders.
    #[command(subcommand)]
    Balance(balance::BalanceCommand),
    /// Find overloaded shards, and the partition keys with the most traffic.
    #[command(subcommand)]
    Shard(ShardCommand),
    /// Back up a cluster to a directory or an S3-compatible store, or restore a backup.
    #[command(subcommand)]
    Backup(backup::BackupCommand),
    /// Finish an upgrade of the cluster.
    #[command(subcommand)]
    Upgrade(upgrade::UpgradeCommand),
}

#[derive(Debug, Clone, Subcommand)]
pub enum ShardCommand {
    /// List a stream's partition keys with the most traffic. Without a stream, list the cluster's overloaded shards.
    Hot {
        /// Name or ARN of the stream. That needs only the right to read it, and throttles no application.
        stream: Option<String>,
        /// The start of the period, as for `tail` [default: one minute before the stream's newest record].
        #[arg(long, value_name = FROM, value_parser = start, allow_hyphen_values = true, requires = "stream")]
        from: Option<StartArg>,
        #[command(flatten)]
        args: ClientArgs,
    },
}

pub(crate) async fn run(command: AdminCommand) -> anyhow::Result<()> {
    match command {
        AdminCommand::Status(args) => {
            let status = status(&args).await?;
            args.print(&status, &text::status_to_text(&status))
        }
        AdminCommand::Health(args) => health::run(args).await,
        AdminCommand::Node(command) => node::run(command).await,
        AdminCommand::Group(command) => group::run(command).await,
        AdminCommand::Balance(command) => balance::run(command).await,
        AdminCommand::Shard(ShardCommand::Hot { args, .. }) => {
            let report: HotShards = args.client()?.call(SHARD_HOT, &Empty {}).await?;
            args.print(&report, &text::hot_shards_to_text(&report))
        }
        AdminCommand::Backup(command) => backup::run(&command).await,
        AdminCommand::Upgrade(command) => upgrade::run(command).await,
    }
}

/// Signs only if the node hides something, so that invalid credentials still get what is public.
async fn status(args: &ClientArgs) -> anyhow::Result<NodeStatus> {
    let signed = async {
        let status = args.client()?.signed_status().await?;
        if status.redacted {
            output::note("WARNING: streams, shards and faults are hidden without the right kinesis:ListStreams");
        }
        anyhow::Ok(status)
    };
    match args.client_with(ClientConfig::new(args.urls()?))?.status().await {
        Err(CallError::Rejected { code, .. }) if code == "MissingAuthenticationTokenException" => signed.await,
        Ok(public) if public.redacted => Ok(signed.await.unwrap_or_else(|error| {
            output::note(&format!("WARNING: streams, shards and faults are hidden without credentials: {error:#}"));
            public
        })),
        status => Ok(status?),
    }
}

#[derive(Debug, Clone, Args)]
pub struct ClientArgs {
    /// URLs of nodes, separated by commas. The first that works is used [default: http://127.0.0.1:4567].
    #[arg(long, alias = "endpoint-url", env = "ANABRANCH_ENDPOINT", value_name = "URL")]
    endpoint: Vec<Urls>,
    /// PEM file with CAs to trust for https://, in addition to the system's [default: $AWS_CA_BUNDLE].
    #[arg(long, env = "ANABRANCH_CA_FILE", value_name = "FILE")]
    ca_file: Option<OsString>,
    #[command(flatten)]
    profile: Profile,
    #[command(flatten)]
    listing: Listing,
    /// Resolved once, so that no warning is repeated.
    #[arg(skip)]
    target: OnceLock<Box<(Urls, Site)>>,
}

impl ClientArgs {
    /// For a call of the data API.
    pub(crate) fn into_connection(self) -> (Connection, Listing) {
        let endpoint = self.endpoint.into_iter().flat_map(|urls| urls.0).collect();
        (Connection { endpoint, ca_file: self.ca_file, profile: self.profile }, self.listing)
    }

    fn target(&self) -> anyhow::Result<&(Urls, Site)> {
        if let Some(target) = self.target.get() {
            return Ok(target);
        }
        let site = self.profile.site()?;
        let given = self.endpoint.iter().flat_map(|urls| urls.0.clone()).collect();
        let urls = or_default_endpoint(given, &site)?.join(",").parse()?;
        Ok(self.target.get_or_init(|| Box::new((urls, site))))
    }

    fn urls(&self) -> anyhow::Result<Vec<String>> {
        self.target().map(|(urls, _)| urls.0.clone())
    }

    /// A client that signs with the credentials of the profile or the environment, if there are any.
    fn client(&self) -> anyhow::Result<AdminClient> {
        let credentials = self.profile.credentials_from(self.profile.followed_key()?)?;
        let mut config = match credentials {
            Some(_) => ClientConfig::from_env(self.urls()?)?,
            None => ClientConfig::new(self.urls()?),
        };
        config.credentials = credentials;
        self.client_with(config)
    }

    fn client_with(&self, mut config: ClientConfig) -> anyhow::Result<AdminClient> {
        let ca_files = [self.ca_file.clone(), std::env::var_os("AWS_CA_BUNDLE")];
        config.ca_file = ca_files.into_iter().flatten().find(|path| !path.is_empty()).map(Into::into);
        config.tls_server_name = variable("ANABRANCH_TLS_SERVER_NAME");
        let (_, site) = self.target()?;
        site.apply(&mut config);
        Ok(AdminClient::new(config)?)
    }

    /// Prints `value` as JSON, or else `text`.
    fn print(&self, value: &impl Serialize, text: &str) -> anyhow::Result<()> {
        output::list(self.listing, value, |_| text.trim_end().to_owned())
    }
}

/// One or more URLs of the form `http://HOST:PORT` or `https://HOST[:PORT]`.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Urls(Vec<String>);

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("an endpoint must have the form http://HOST:PORT or https://HOST[:PORT] (got {0:?})")]
struct InvalidEndpoint(String);

impl FromStr for Urls {
    type Err = InvalidEndpoint;

    fn from_str(list: &str) -> Result<Self, InvalidEndpoint> {
        let invalid = |text: &str| InvalidEndpoint(text.chars().take(200).collect());
        let items = list.split(',').map(str::trim).filter(|item| !item.is_empty());
        let urls = items.map(|item| node_url(item).map(str::to_owned).ok_or_else(|| invalid(item)));
        let urls: Vec<_> = urls.collect::<Result<_, _>>()?;
        if urls.is_empty() { Err(invalid(list)) } else { Ok(Urls(urls)) }
    }
}

fn node_url(text: &str) -> Option<&str> {
    let url = text.trim_end_matches('/');
    let (scheme, host) = url.split_once("://").filter(|(scheme, _)| matches!(*scheme, "http" | "https"))?;
    let parsed: http::uri::Authority = host.parse().ok()?;
    let has_port = parsed.port_u16().is_some() || (scheme == "https" && parsed.host() == host);
    (has_port && !parsed.host().is_empty() && !host.contains('@')).then_some(url)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_and_port_make_an_endpoint() {
        for text in
            ["http://127.0.0.1:4567", "http://[::1]:4567", "http://node-1.example:80/", "https://a:1", "https://a"]
        {
            let urls: Urls = text.parse().expect(text);
            assert_eq!(urls.0, [text.trim_end_matches('/')]);
        }
    }

    #[test]
    fn a_list_may_have_spaces_and_empty_items_but_no_invalid_one() {
        assert_eq!("http://a:1, https://b,".parse::<Urls>().expect("a list").0, ["http://a:1", "https://b"]);
        assert_eq!("http://a:1,b:2".parse::<Urls>(), Err(InvalidEndpoint("b:2".to_owned())));
    }

    #[test]
    fn other_urls_are_rejected() {
        for text in [
            "",
            "127.0.0.1:4567",
            "https://a:b",
            "https://u@a",
            "http://a",
            "http://:1",
            "http://a:b",
            "http://a:1/x",
            "http://a b:1",
        ] {
            assert_eq!(text.parse::<Urls>(), Err(InvalidEndpoint(text.to_owned())));
        }
    }
}
