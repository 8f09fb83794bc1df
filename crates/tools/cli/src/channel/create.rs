//! `anabranch channel create`.

use crate::args::Listing;
use crate::attachment::Identity;
use crate::values::seconds;
use anabranch_client::proto::{ChannelCompression, ChannelSettings, CreateChannelRequest, RecordFormat, StorageClass};
use anabranch_client::{Client, stream_ref};
use clap::{Args, ValueEnum};

#[derive(Debug, Args)]
pub(super) struct CreateArgs {
    /// Name of the channel.
    name: String,
    /// Name or ARN of the stream.
    #[arg(long)]
    stream: String,
    /// Name, s3:// URL or ARN of a bucket that the operator permits.
    #[arg(long, value_parser = bucket)]
    bucket: String,
    /// What each record must be. Other records become dead letters.
    #[arg(long, value_enum, ignore_case = true)]
    format: Format,
    /// Compression of the objects.
    #[arg(long, value_enum, ignore_case = true, default_value_t = Compression::None)]
    compression: Compression,
    /// The longest time that a record waits for its object, from 10s to 15m [default: 5m].
    #[arg(long, value_name = "DURATION", value_parser = seconds::<10, 900>)]
    freshness: Option<u32>,
    /// Keys of the objects, such as 'orders/!{yyyy}-!{MM}-!{dd}/part!{extension}' [default: under kinesis-channel/].
    #[arg(long, value_name = "TEMPLATE")]
    key_template: Option<String>,
    /// Storage class of the objects.
    #[arg(long, value_name = "CLASS", value_enum, ignore_case = true, default_value_t = Class::Standard)]
    storage_class: Class,
    /// Bucket for dead letters [default: the same bucket].
    #[arg(long, value_name = "BUCKET", value_parser = bucket)]
    dead_letter_bucket: Option<String>,
    /// Prefix of their keys [default: kinesis-channel-errors/].
    #[arg(long, value_name = "PREFIX")]
    dead_letter_prefix: Option<String>,
    /// The store's key for server-side encryption of the objects.
    #[arg(long, value_name = "KEY")]
    kms_key_id: Option<String>,
    /// The role for which you need iam:PassRole. It need not exist [default: role/anabranch-channel].
    #[arg(long, value_name = "ARN")]
    execution_role: Option<String>,
    #[command(flatten)]
    listing: Listing,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Format {
    /// One JSON value, written as one line.
    Json = RecordFormat::Json as isize,
    /// UTF-8 text, written with a final line feed.
    String = RecordFormat::String as isize,
    /// Any bytes, written without a separator.
    #[value(alias = "byte_array")]
    ByteArray = RecordFormat::ByteArray as isize,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Compression {
    None = ChannelCompression::None as isize,
    Gzip = ChannelCompression::Gzip as isize,
    Zstd = ChannelCompression::Zstd as isize,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Class {
    Standard = StorageClass::Standard as isize,
    #[value(alias = "intelligent_tiering")]
    IntelligentTiering = StorageClass::IntelligentTiering as isize,
    #[value(alias = "glacier_ir")]
    GlacierIr = StorageClass::GlacierIr as isize,
}

fn bucket(text: &str) -> Result<String, &'static str> {
    let name = text.trim().trim_start_matches("s3://").trim_start_matches("arn:aws:s3:::").trim_end_matches('/');
    if name.contains('/') {
        return Err("name only the bucket, and start --key-template and --dead-letter-prefix with the folder");
    }
    Ok(name.to_owned())
}

pub(super) async fn run(client: &Client, args: CreateArgs) -> anyhow::Result<()> {
    let settings = Some(ChannelSettings {
        bucket: args.bucket,
        format: args.format as i32,
        compression: args.compression as i32,
        freshness_seconds: args.freshness,
        key_template: args.key_template,
        storage_class: args.storage_class as i32,
        dead_letter_bucket: args.dead_letter_bucket,
        dead_letter_prefix: args.dead_letter_prefix,
        kms_key_id: args.kms_key_id,
        role_arn: args.execution_role,
    });
    let request =
        CreateChannelRequest { name: args.name, stream: stream_ref(&args.stream), settings, ..Default::default() };
    let created = client.call_once(request, |c, it| async move { c.channels().create_channel(it).await }).await?;
    Identity::of_channel(&created.channel.unwrap_or_default()).print_created(super::KIND, args.listing)
}
