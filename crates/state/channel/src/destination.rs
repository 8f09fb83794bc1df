//! The keys of a channel's objects. The rules are part of the stored format: every build must give a logged range the
//! same keys.

use crate::permitted::{PermittedBucket, is_plain};
use anabranch_types::{AttachmentId, ChannelCompression, ChannelSettings, Counter, S3Bucket, ShardId, Timestamp};

/// Source: Amazon S3 user guide, object key names.
const KEY_BYTES_MAX: usize = 1024;
const DEAD_LETTER_TEMPLATE: &str = "!{channel-name}/!{channel-id}/!{yyyy}/!{MM}/!{dd}/!{HH}/errors.json.gz";
/// The folders that backup commands list (docs/internals/formats/backup.md).
const BACKUP_FOLDERS: [&str; 3] = ["manifests", "objects", "generations"];
/// They also list the objects whose names start like this.
const BACKUP_NAMES: [&str; 3] = ["lock-", "pin-", "skipped-"];

/// The two objects of a range. One without records is not written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Object {
    Records = 0,
    DeadLetters = 1,
}

impl Object {
    pub const ALL: [Object; 2] = [Object::Records, Object::DeadLetters];

    pub fn bucket(self, settings: &ChannelSettings) -> &S3Bucket {
        match self {
            Object::Records => &settings.bucket,
            Object::DeadLetters => &settings.dead_letter_bucket,
        }
    }
}

pub struct Destination<'a> {
    pub settings: &'a ChannelSettings,
    pub channel: &'a str,
    pub id: AttachmentId,
    pub stream: &'a str,
    pub permitted: &'a [PermittedBucket],
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidDestination {
    #[error(
        "the key template needs a variable, such as !{{yyyy}}, and cannot contain \"..\" or start or end with a slash"
    )]
    Template,
    #[error(
        "the key template has the unknown or unclosed variable {0:?}: use channel-name, channel-id, stream-name, yyyy, \
         yy, MM, dd, HH, mm or extension"
    )]
    Variable(String),
    #[error("the {0} gives keys of {1} bytes, but the limit is {KEY_BYTES_MAX}")]
    TooLong(&'static str, usize),
    #[error("the {0} gives keys with an empty folder, a folder of dots, or an invalid character")]
    NotPlain(&'static str),
    #[error("the {0} gives keys that backup commands would take for their own: avoid the name {1:?}")]
    Backup(&'static str, &'static str),
    #[error(
        "bucket {0} is not permitted: the operator must list it in channels.buckets, or in --channel-bucket of \
         `anabranch dev`"
    )]
    Bucket(String),
    #[error("the {0} must start with a folder that the operator permits: {1}")]
    Folder(&'static str, String),
}

impl Destination<'_> {
    /// # Errors
    /// If the channel's keys would be invalid or not permitted.
    pub fn check(&self) -> Result<(), InvalidDestination> {
        let template = &self.settings.key_template;
        if !template.contains("!{") || template.contains("..") || template.starts_with('/') || template.ends_with('/') {
            return Err(InvalidDestination::Template);
        }
        let range = (ShardId(0), Counter::ZERO, 0);
        Object::ALL.into_iter().try_for_each(|object| self.key(object, range, Timestamp::EPOCH).map(drop))
    }

    /// The key for the range with this start and token.
    ///
    /// # Errors
    /// If it is invalid or not permitted.
    pub fn key(
        &self,
        object: Object,
        (shard, from, token): (ShardId, Counter, u64),
        arrival: Timestamp,
    ) -> Result<String, InvalidDestination> {
        let (setting, prefix, template) = match object {
            Object::Records => ("key template", String::new(), self.settings.key_template.as_str()),
            Object::DeadLetters => {
                let folder = self.settings.dead_letter_prefix.trim_end_matches('/');
                ("dead-letter prefix", format!("{folder}/"), DEAD_LETTER_TEMPLATE)
            }
        };
        let (stem, extension) = split_extension(template);
        let stem = self.expand(stem, arrival)?;
        let extension = self.expand(extension, arrival)?;
        let key = format!("{prefix}{stem}-{shard}-{:016x}-{token:016x}{extension}", from.bits());
        if key.len() > KEY_BYTES_MAX {
            return Err(InvalidDestination::TooLong(setting, key.len()));
        }
        if !is_plain(&key) {
            return Err(InvalidDestination::NotPlain(setting));
        }
        if let Some(name) = self.backup_name(&key) {
            return Err(InvalidDestination::Backup(setting, name));
        }
        let bucket = object.bucket(self.settings).name.as_str();
        let listed = || self.permitted.iter().filter(move |own| own.name() == bucket);
        if listed().any(|own| own.covers(bucket, &key)) {
            return Ok(key);
        }
        let folders: Vec<_> = listed().map(|own| format!("{}/", &own.to_string()[bucket.len() + 1..])).collect();
        if folders.is_empty() {
            return Err(InvalidDestination::Bucket(bucket.to_owned()));
        }
        Err(InvalidDestination::Folder(setting, folders.join(", ")))
    }

    fn expand(&self, mut template: &str, arrival: Timestamp) -> Result<String, InvalidDestination> {
        let time = utc(arrival);
        let id = self.id.to_string();
        let mut text = String::new();
        while let Some((literal, rest)) = template.split_once("!{") {
            let (name, rest) = rest.split_once('}').ok_or_else(|| InvalidDestination::Variable(rest.to_owned()))?;
            text.push_str(literal);
            text.push_str(match name {
                "channel-name" => self.channel,
                "channel-id" => &id,
                "stream-name" => self.stream,
                "yyyy" => &time[..4],
                "yy" => &time[2..4],
                "MM" => &time[5..7],
                "dd" => &time[8..10],
                "HH" => &time[11..13],
                "mm" => &time[14..16],
                "extension" => match self.settings.compression {
                    ChannelCompression::None => "",
                    ChannelCompression::Gzip => ".gz",
                    ChannelCompression::Zstd => ".zst",
                },
                _ => return Err(InvalidDestination::Variable(name.to_owned())),
            });
            template = rest;
        }
        Ok(text + template)
    }

    /// Nodes do not know where backups are. Any folder may hold them, unless its path has the channel's random id.
    fn backup_name(&self, key: &str) -> Option<&'static str> {
        let id = self.id.to_string();
        let (folders, name) = key.rsplit_once('/').unwrap_or(("", key));
        let mut shared = folders.split('/').take_while(|folder| !folder.contains(&id));
        let folder = shared.find_map(|folder| BACKUP_FOLDERS.into_iter().find(|known| *known == folder));
        folder.or_else(|| BACKUP_NAMES.into_iter().find(|known| name.starts_with(*known) && !folders.contains(&id)))
    }
}

/// Splits off an ending such as `.json!{extension}`. It stays last, because readers choose their decoder by it.
fn split_extension(template: &str) -> (&str, &str) {
    let stem = template.strip_suffix("!{extension}").unwrap_or(template);
    let literal = stem.rfind(['/', '}']).map_or(0, |at| at + 1);
    template.split_at(stem[literal..].find('.').map_or(stem.len(), |dot| literal + dot))
}

/// Such as `2026-12-27T06:05:04Z`.
pub fn utc(time: Timestamp) -> String {
    let text = time.to_rfc3339();
    format!("{}Z", &text[..text.len() - ".000Z".len()])
}
