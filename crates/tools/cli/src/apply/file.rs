//! Reads and checks the file of `apply`.

use crate::lines::Lines;
use crate::stream::setting::{Mode, RATE_KEYS, Setting};
use crate::stream::{LocalRetention, Strategy, parse_cap, parse_size, retention_hours};
use anabranch_client::proto::{LimitsMode, StreamLimits};
use anabranch_policy::{Policy, STREAM_ACTIONS};
use anabranch_types::limits::{RECORD_BYTES_DEFAULT, RECORD_BYTES_MAX, TAGS_PER_STREAM_MAX};
use anabranch_types::{StreamName, TagKey, TagValue, read_small};
use clap::ValueEnum;
use std::collections::BTreeMap;
use std::io::{self, BufReader, Read};
use std::num::{NonZeroU32, NonZeroU64};
use std::path::Path;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

const FILE_BYTES_MAX: usize = 16 << 20;
const KEYS: &str = "name, shards, mode, distribution, retention, local_retention, max_record_size, limits, cap, \
                    encryption, protected, tags and policy";
/// In a file, `encryption = true` accepts any key. No key has this ID.
pub(super) const ANY_KEY: &str = "";

#[derive(Debug, thiserror::Error)]
#[error("{0}; nothing was changed")]
pub(crate) struct InvalidFile(pub(super) String);

/// What is wrong at a line of the file.
#[derive(Debug, PartialEq)]
pub(super) struct Fault {
    pub line: usize,
    pub message: String,
}

impl Fault {
    pub fn in_file(self, path: &Path) -> InvalidFile {
        InvalidFile(format!("{}:{}: {}", path.display(), self.line, self.message))
    }
}

#[derive(Debug, PartialEq)]
pub(super) struct Wanted {
    pub name: StreamName,
    /// Each with its line.
    pub settings: Vec<(Setting, usize)>,
}

impl Wanted {
    pub fn get(&self, key: &str) -> Option<&(Setting, usize)> {
        self.settings.iter().find(|(setting, _)| setting.key() == key)
    }
}

pub(super) fn read(path: &Path) -> Result<Vec<Wanted>, InvalidFile> {
    let text = read_text(path).map_err(|error| InvalidFile(format!("cannot read {}: {error}", path.display())))?;
    parse(&text).map_err(|fault| fault.in_file(path))
}

fn read_text(path: &Path) -> io::Result<String> {
    let input: Box<dyn Read> =
        if path.as_os_str() == "-" { Box::new(io::stdin()) } else { Box::new(std::fs::File::open(path)?) };
    let bytes = read_small(input, FILE_BYTES_MAX)?;
    let mut lines = Lines::new(BufReader::new(&bytes[..]), 2 * FILE_BYTES_MAX)?;
    let lines: Vec<_> = std::iter::from_fn(|| lines.read().transpose()).collect::<Result<_, _>>()?;
    let text = String::from_utf8(lines.join(&b'\n')).ok().filter(|text| !text.contains('\0'));
    text.ok_or_else(|| io::Error::other("the file has another encoding: save it as UTF-8"))
}

pub(super) fn parse(text: &str) -> Result<Vec<Wanted>, Fault> {
    let file = File { line_ends: memchr::memchr_iter(b'\n', text.as_bytes()).collect() };
    let document = DeTable::parse(text).map_err(|error| {
        let line = file.line_at(error.span().map_or(0, |span| span.start));
        let is_ascii = text.lines().nth(line - 1).is_none_or(str::is_ascii);
        let hint = if is_ascii { "" } else { " (does the line have a typographic quote or a non-breaking space?)" };
        Fault { line, message: format!("{}{hint}", error.message().trim_end()) }
    })?;

    // It is probably the output of a command that has failed.
    if document.get_ref().is_empty() {
        return Err(Fault { line: 1, message: "the file has no [[streams]]; for none, write streams = []".to_owned() });
    }
    let mut streams = Vec::new();
    let mut lines = BTreeMap::new();
    for (key, value) in document.get_ref() {
        let tables = value.get_ref().as_array().filter(|_| key.get_ref() == "streams");
        let expected = || file.fault(key, format!("{}: start each stream with [[streams]]", key.get_ref()));
        for table in tables.ok_or_else(expected)? {
            let stream = file.stream(table)?;
            if let Some(first) = lines.insert(stream.name.clone(), file.line(table)) {
                return Err(file.fault(table, format!("line {first} already describes {}", stream.name)));
            }
            streams.push(stream);
        }
    }
    Ok(streams)
}

struct File {
    line_ends: Vec<usize>,
}

impl File {
    fn line_at(&self, offset: usize) -> usize {
        self.line_ends.partition_point(|end| *end < offset) + 1
    }

    fn line<T>(&self, item: &Spanned<T>) -> usize {
        self.line_at(item.span().start)
    }

    fn fault<T>(&self, item: &Spanned<T>, message: impl Into<String>) -> Fault {
        Fault { line: self.line(item), message: message.into() }
    }

    fn stream(&self, item: &Spanned<DeValue<'_>>) -> Result<Wanted, Fault> {
        let table = item.get_ref().as_table().ok_or_else(|| self.fault(item, "start each stream with [[streams]]"))?;
        let mut name = None;
        let mut settings = Vec::new();
        for (key, value) in table {
            let of_key = |rule| self.fault(key, format!("{}: {rule}", key.get_ref()));
            match (key.get_ref().as_ref(), value.get_ref()) {
                ("name", value) => {
                    let parsed =
                        text_of(value).and_then(|text| StreamName::new(&text).map_err(|error| error.to_string()));
                    name = Some(parsed.map_err(of_key)?);
                }
                ("limits", DeValue::Table(rates)) => settings.push((self.rates(rates)?, self.line(key))),
                ("tags", DeValue::Table(tags)) if tags.len() <= TAGS_PER_STREAM_MAX => {
                    settings.push((self.tags(tags)?, self.line(key)));
                }
                (name, value) => settings.push((setting(name, value).map_err(of_key)?, self.line(key))),
            }
        }
        let name = name.ok_or_else(|| self.fault(item, "this stream has no name"))?;
        complete(Wanted { name, settings })
    }

    fn rates(&self, table: &DeTable<'_>) -> Result<Setting, Fault> {
        let mut limits = StreamLimits { mode: LimitsMode::Custom.into(), ..StreamLimits::default() };
        for (key, value) in table {
            let name = key.get_ref().as_ref();
            let of_key = |rule: &str| self.fault(key, format!("limits.{name}: {rule}"));
            let at = RATE_KEYS.iter().position(|known| *known == name);
            let at = at.ok_or_else(|| of_key(&format!("unknown key; the limits are {}", RATE_KEYS.join(", "))))?;
            let text = text_of(value.get_ref()).map_err(|rule| of_key(&rule))?;
            let count = || text.parse::<NonZeroU64>().map_err(|_| "use a whole number of at least 1");
            let rate = if name.ends_with("bytes") { parse_size(&text) } else { count() };
            *Setting::rates(&mut limits)[at] = rate.map_err(of_key)?.get();
        }
        Ok(Setting::Limits(limits))
    }

    fn tags(&self, table: &DeTable<'_>) -> Result<Setting, Fault> {
        let tag = |(key, value): (&Spanned<toml::de::DeString<'_>>, &Spanned<DeValue<'_>>)| {
            let name = key.get_ref().as_ref();
            let of_key = |rule: &str| self.fault(key, format!("tags.{name}: {rule}"));
            let text = value.get_ref().as_str().ok_or_else(|| of_key("quote the value, and a key that has a dot"))?;
            TagKey::new(name).map_err(|error| of_key(&error.to_string()))?;
            TagValue::new(text).map_err(|error| of_key(&error.to_string()))?;
            if !anabranch_gateway::is_valid_tag(name, text) {
                return Err(of_key("use only letters, digits, spaces and _.:/=+-@, and no key that starts with aws:"));
            }
            Ok((name.to_owned(), text.to_owned()))
        };
        table.iter().map(tag).collect::<Result<_, _>>().map(Setting::Tags)
    }
}

/// A string, a whole number or a boolean, as it would be typed after a flag.
fn text_of(value: &DeValue<'_>) -> Result<String, String> {
    let number = || value.as_integer().and_then(|number| i128::from_str_radix(number.as_str(), number.radix()).ok());
    let text = value.as_str().map(|text| text.trim().to_owned());
    let text = text.or_else(|| number().map(|number| number.to_string())).or(value.as_bool().map(|it| it.to_string()));
    text.ok_or_else(|| format!("this cannot be a {}", value.type_str()))
}

fn setting(key: &str, value: &DeValue<'_>) -> Result<Setting, String> {
    let text = || text_of(value);
    let word = || text().map(|text| text.to_ascii_lowercase());
    Ok(match key {
        "mode" => Setting::Mode(Mode::from_str(&text()?, true).map_err(|_| "use provisioned or on-demand")?),
        "shards" => {
            Setting::Shards(text()?.parse::<NonZeroU32>().map_err(|_| "use a whole number of at least 1")?.get())
        }
        "distribution" => {
            Setting::Distribution(Strategy::from_str(&text()?, true).map_err(|_| "use user-partition-key or auto")?)
        }
        "retention" => Setting::RetentionHours(retention_hours(&text()?)?),
        "local_retention" => Setting::LocalRetention(LocalRetention::parse(&text()?)?.0),
        "max_record_size" => {
            let fits =
                |bytes: &u64| (RECORD_BYTES_DEFAULT..=RECORD_BYTES_MAX).contains(bytes) && bytes.is_multiple_of(1_024);
            let bytes = crate::values::size(&text()?).filter(fits);
            Setting::MaxRecordBytes(bytes.ok_or("use whole KiB from 1MiB to 10MiB")?)
        }
        "limits" => {
            let mode = match &*word()? {
                "default" => LimitsMode::Default,
                "off" => LimitsMode::Off,
                _ => return Err("use default, off, or a table such as { write_bytes = \"10MiB\" }".to_owned()),
            };
            Setting::Limits(StreamLimits { mode: mode.into(), ..StreamLimits::default() })
        }
        "cap" => Setting::Cap(parse_cap(&word()?)?),
        "encryption" => Setting::Encryption(match &*word()? {
            "true" | "on" => Some(ANY_KEY.to_owned()),
            "false" | "off" => None,
            "" | "none" | "kms" | "yes" | "no" => return Err("use true, false, or a key's ID or alias".to_owned()),
            _ => Some(text()?),
        }),
        "protected" => Setting::Protected(word()?.parse().map_err(|_| "use true or false")?),
        "tags" => return Err(format!("use a table of at most {TAGS_PER_STREAM_MAX}, such as {{ team = \"shop\" }}")),
        "policy" => {
            Setting::Policy(value.as_str().ok_or("put the JSON document between ''' and '''")?.trim().to_owned())
        }
        _ => return Err(format!("unknown key; a stream has {KEYS}")),
    })
}

/// Adds what the settings imply, and checks those that depend on each other.
fn complete(mut stream: Wanted) -> Result<Wanted, Fault> {
    let fault = |line: usize, message: &str| Err(Fault { line, message: message.to_owned() });
    match (stream.get("shards"), stream.get("mode")) {
        (Some((_, line)), Some((Setting::Mode(Mode::OnDemand), _))) => {
            return fault(*line, "shards: an on-demand stream chooses its own number; remove shards or mode");
        }
        (Some(&(_, line)), None) => stream.settings.push((Setting::Mode(Mode::Provisioned), line)),
        _ => {}
    }
    if let Some((Setting::Limits(limits), line)) = stream.get("limits")
        && *limits == (StreamLimits { mode: LimitsMode::Custom.into(), ..StreamLimits::default() })
    {
        return fault(*line, "limits: the table has no rate; write \"default\" or \"off\"");
    }
    // The account and the region are not known yet.
    let end = format!(":stream/{}", stream.name);
    if let Some((Setting::Policy(text), _)) = stream.get("policy") {
        let named = text.split('"').find(|word| word.ends_with(&end));
        check_policy(&stream, named.unwrap_or(&format!("arn:aws:kinesis:REGION:ACCOUNT{end}")))?;
    }
    Ok(stream)
}

pub(super) fn check_policy(stream: &Wanted, arn: &str) -> Result<(), Fault> {
    match stream.get("policy") {
        Some((Setting::Policy(text), line)) if !text.is_empty() => Policy::validate_resource(text, arn, STREAM_ACTIONS)
            .map(drop)
            .map_err(|error| Fault { line: *line, message: format!("policy for {arn}: {error}") }),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_client::StreamCap;
    use anabranch_runtime::{Random, SeededRandom};
    use std::time::Duration;

    #[test]
    fn a_fault_names_its_line_and_its_key() {
        for (lines, line, start) in [
            ("shard = 2", 3, "shard: unknown key"),
            ("\nretention = 24", 4, "retention: use a number with a unit"),
            ("shards = 1.5", 3, "shards: this cannot be a float"),
            ("mode = 'on-demand'\nshards = 2", 4, "shards: an on-demand stream"),
            ("[streams.limits]\nwrite_bytes = '1MiB'\nwrites = 5", 5, "limits.writes: unknown key"),
            ("limits = {}", 3, "limits: the table has no rate"),
            ("[streams.tags]\ncost.centre = 'a'", 4, "tags.cost: quote"),
            ("tags = { a = '100%' }", 3, "tags.a: use only letters"),
            ("policy = '{'", 3, "policy for arn:"),
            ("[[streams]]\nname = 'a'", 3, "line 1 already describes a"),
            ("[[streams]]\nshards = 1", 3, "this stream has no name"),
            ("[[stream]]\nname = 'b'", 3, "stream: start each"),
            ("cap = 5GiB", 3, ""),
        ] {
            let fault = parse(&format!("[[streams]]\nname = 'a'\n{lines}")).expect_err(lines);
            assert!(fault.line == line && fault.message.starts_with(start), "{lines}: {fault:?}");
        }
    }

    #[test]
    fn a_file_without_streams_must_say_so() {
        assert!(parse("# Empty\n").is_err());
        assert_eq!(parse("streams = []"), Ok(Vec::new()));
    }

    #[test]
    fn printed_settings_are_read_back() {
        for seed in 0..200 {
            let random = SeededRandom::new(seed);
            let number = |least: u64, most: u64| least + (random.u64() >> (random.u64() % 64)) % (most - least);
            let size = || number(65_536, u64::MAX) & !((1 << number(0, 17)) - 1);
            let mut limits = StreamLimits { mode: LimitsMode::Custom.into(), ..StreamLimits::default() };
            Setting::rates(&mut limits).into_iter().for_each(|rate| *rate = size());
            let changed = [
                Setting::Mode(Mode::OnDemand),
                Setting::Distribution(Strategy::Auto),
                Setting::RetentionHours(number(1, 8_761)),
                Setting::LocalRetention(Some(Duration::from_secs(number(1, 31_536_001)))),
                Setting::MaxRecordBytes(number(1_024, 10_241) << 10),
                Setting::Limits(limits),
                Setting::Cap(StreamCap::Custom { bytes: NonZeroU64::new(size()).expect("above 0") }),
                Setting::Encryption(Some("alias/A".to_owned())),
                Setting::Tags([("a.b c".to_owned(), format!(" é{seed} "))].into()),
            ];
            for setting in changed.into_iter().chain(Setting::defaults()) {
                let text = format!("[[streams]]\nname = 'a'\n{} = {}", setting.key(), setting.value());
                assert_eq!(parse(&text).expect(&text)[0].settings[0].0, setting, "{text}");
            }
        }
    }
}
