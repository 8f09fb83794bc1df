//! The flags of `anabranch dev` for channels. Those of the store are the same as in `anabranch backup`.

use crate::config::ChannelsConfig;
use anabranch_channel::PermittedBucket;
use anabranch_cli::S3_KEY_VARIABLES;
use anabranch_s3::{S3Credentials, S3Options};
use clap::Args;
use clap::builder::BoolishValueParser;

#[derive(Debug, Clone, Args)]
pub struct ChannelArgs {
    /// Let channels write to this bucket or folder. Repeatable. The store's keys are in ANABRANCH_S3_ACCESS_KEY_ID and
    /// ANABRANCH_S3_SECRET_ACCESS_KEY.
    #[arg(long, env = "ANABRANCH_CHANNEL_BUCKET", value_name = "BUCKET[/FOLDER]", value_delimiter = ',')]
    channel_bucket: Vec<PermittedBucket>,
    /// URL of the S3-compatible store for channels and the tier. Start its host with `{bucket}.` for virtual-hosted addressing
    /// [default: Amazon S3].
    #[arg(long, env = "ANABRANCH_S3_ENDPOINT", value_name = "URL")]
    s3_endpoint: Option<String>,
    /// Region of the buckets.
    #[arg(long, env = "ANABRANCH_S3_REGION", value_name = "REGION", default_value = ChannelsConfig::REGION_DEFAULT)]
    s3_region: String,
    /// Without keys, get S3 credentials from web identity, the container's credential service or instance metadata.
    #[arg(long, env = "ANABRANCH_S3_INSTANCE_CREDENTIALS", value_parser = BoolishValueParser::new())]
    s3_instance_credentials: bool,
}

impl ChannelArgs {
    pub(super) fn config(self) -> ChannelsConfig {
        let credentials = match S3_KEY_VARIABLES.map(|name| std::env::var(name).ok().filter(|text| !text.is_empty())) {
            [Some(id), Some(secret), token] => S3Credentials::Keys { id, secret, token },
            [None, None, _] if self.s3_instance_credentials => S3Credentials::Instance,
            _ => S3Credentials::Missing,
        };
        let store = S3Options { endpoint: self.s3_endpoint, region: self.s3_region, credentials };
        ChannelsConfig { buckets: self.channel_bucket, store }
    }

    /// The same settings as arguments for another node. The tier may use the store without any channel.
    pub fn flags(&self, has_tier: bool) -> Vec<String> {
        let mut flags: Vec<_> = self.channel_bucket.iter().map(|bucket| format!("--channel-bucket={bucket}")).collect();
        if has_tier || !flags.is_empty() {
            flags.push(format!("--s3-region={}", self.s3_region));
            flags.extend(self.s3_endpoint.iter().map(|endpoint| format!("--s3-endpoint={endpoint}")));
            flags.extend(self.s3_instance_credentials.then(|| "--s3-instance-credentials".to_owned()));
        }
        flags
    }
}
