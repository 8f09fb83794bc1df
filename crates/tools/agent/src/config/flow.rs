//! One entry of `flows`.

use super::AUTOMATIC;
use super::section::Section;
use crate::convert::{Converter, Delimited, JsonSource, LOG_FORMATS, LogParser, Pipeline};
use crate::java_regex::{Anchors, JavaRegex};
use crate::pattern::FilePattern;
use crate::record_size::ANY_STREAM_BYTES_MAX;
use crate::splitter::{Framing, Splitter};
use crate::tracker::InitialPosition;
use anabranch_types::StreamName;
use std::collections::HashSet;
use std::path::PathBuf;
use std::time::Duration;

/// The prefixes of the Kinesis Agent's flow options that have no effect here, and why.
const UNSUPPORTED: &[(&str, &str)] = &[
    ("aggregatedRecordSizeBytes", "each line or multi-line record is one stream record"),
    ("deliveryStream", "the agent does not send to Firehose"),
    ("maxBufferSize", AUTOMATIC),
    ("publishQueueCapacity", AUTOMATIC),
    ("retry", AUTOMATIC),
    ("truncatedRecordTerminator", "a long line is sent in pieces, and never truncated"),
    ("waitOn", AUTOMATIC),
];

const BOOLEANS: [(&str, bool); 2] = [("true", true), ("false", false)];

/// `partitionKeyOption`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PartitionKeys {
    Random,
    /// The MD5 of the record's data.
    Deterministic,
    /// One key for all generations of a log, which keeps their lines in order.
    File,
}

/// Which files go to which stream, and how.
#[derive(Debug)]
pub(crate) struct FlowConfig {
    /// `filePattern`, made absolute.
    pub path: PathBuf,
    pub pattern: FilePattern,
    pub rotation_directory: Option<PathBuf>,
    pub stream: StreamName,
    pub partition_keys: PartitionKeys,
    pub initial_position: InitialPosition,
    pub poll_interval: Duration,
    pub unfinished_line_timeout: Option<Duration>,
    pub splitter: Splitter,
    pub pipeline: Pipeline,
    /// A checksum of all options.
    pub checksum: u32,
}

#[derive(Clone, Copy)]
enum OptionName {
    SingleLine,
    Csv,
    Log,
    Metadata,
    Brackets,
}

const OPTION_NAMES: [(&str, OptionName); 5] = [
    ("SINGLELINE", OptionName::SingleLine),
    ("CSVTOJSON", OptionName::Csv),
    ("LOGTOJSON", OptionName::Log),
    ("ADDMETADATA", OptionName::Metadata),
    ("ADDBRACKETS", OptionName::Brackets),
];

impl FlowConfig {
    /// The key of the flow's checkpoints.
    pub fn id(&self) -> String {
        format!("{}:{}", self.stream.as_str(), self.path.display())
    }

    /// Returns `None` for a Firehose flow.
    pub(super) fn parse(mut flow: Section, warnings: &mut Vec<String>) -> Result<Option<Self>, String> {
        let checksum = flow.checksum();
        let Some(stream) = flow.text("kinesisStream")? else {
            flow.text("deliveryStream")?.ok_or_else(|| flow.missing("kinesisStream"))?;
            warnings.push(flow.message("deliveryStream", "is not supported, so this Firehose flow is skipped"));
            return Ok(None);
        };
        let stream = StreamName::new(&stream).map_err(|error| flow.invalid("kinesisStream", error))?;
        let path = flow.text("filePattern")?.ok_or_else(|| flow.missing("filePattern"))?;
        let path = std::path::absolute(path).map_err(|error| flow.invalid("filePattern", error))?;
        let pattern = FilePattern::new(&path).map_err(|reason| flow.invalid("filePattern", reason))?;
        let pipeline = pipeline(&mut flow, warnings)?;
        let start = regex(&mut flow, "multiLineStartPattern", Anchors::Start, warnings)?;
        let framing = match (start, pipeline.converters.first()) {
            (Some(start), _) => Framing::StartPattern(start),
            (None, Some(Converter::Json { source: JsonSource::Csv(csv), .. })) => {
                csv.csv_delimiter().map_or(Framing::Lines, Framing::Csv)
            }
            (None, _) => Framing::Lines,
        };
        let splitter = Splitter {
            framing,
            header_lines: flow.number("skipHeaderLines", 0, u32::MAX.into())?.unwrap_or(0),
            footer: regex(&mut flow, "fileFooterPattern", Anchors::Both, warnings)?,
            record_bytes_max: ANY_STREAM_BYTES_MAX,
        };
        let keys = [
            ("RANDOM", PartitionKeys::Random),
            ("DETERMINISTIC", PartitionKeys::Deterministic),
            ("FILE", PartitionKeys::File),
        ];
        let positions = [("START_OF_FILE", InitialPosition::Start), ("END_OF_FILE", InitialPosition::End)];
        let config = FlowConfig {
            partition_keys: flow.choice("partitionKeyOption", &keys)?.unwrap_or(PartitionKeys::Random),
            initial_position: flow.choice("initialPosition", &positions)?.unwrap_or(InitialPosition::End),
            poll_interval: flow.millis("minTimeBetweenFilePollsMillis", 1)?.unwrap_or(Duration::from_millis(100)),
            unfinished_line_timeout: flow.millis("unfinishedLineTimeoutMillis", 1)?,
            rotation_directory: flow.text("rotationDirectory")?.map(PathBuf::from),
            checksum,
            path,
            pattern,
            stream,
            splitter,
            pipeline,
        };
        // These are upper bounds, and the agent is always faster.
        flow.millis("maxBufferAgeMillis", 1)?;
        flow.millis("maxTimeBetweenFileTrackerRefreshMillis", 1)?;
        flow.finish(UNSUPPORTED, warnings);
        Ok(Some(config))
    }
}

fn regex(
    flow: &mut Section,
    key: &str,
    anchors: Anchors,
    warnings: &mut Vec<String>,
) -> Result<Option<JavaRegex>, String> {
    let Some(pattern) = flow.text(key)? else { return Ok(None) };
    let regex = JavaRegex::new(&pattern, anchors).map_err(|reason| flow.invalid(key, reason))?;
    warnings.extend(regex.warning().map(|warning| flow.message(key, warning)));
    Ok(Some(regex))
}

fn pipeline(flow: &mut Section, warnings: &mut Vec<String>) -> Result<Pipeline, String> {
    let skips_unmatched = flow.choice("skipUnmatchedLines", &BOOLEANS)?.unwrap_or(false);
    let mut converters = Vec::new();
    for mut option in flow.sections("dataProcessingOptions")? {
        converters.push(converter(&mut option, warnings)?);
        option.finish(&[], warnings);
    }
    Ok(Pipeline { converters, skips_unmatched })
}

fn converter(option: &mut Section, warnings: &mut Vec<String>) -> Result<Converter, String> {
    let source = match option_name(option)? {
        OptionName::SingleLine => return single_line(option),
        OptionName::Brackets => return Ok(Converter::Brackets),
        OptionName::Csv => {
            let names = field_names(option)?.ok_or_else(|| option.missing("customFieldNames"))?;
            let csv = Delimited::new(names, option.text("delimiter")?.as_deref().unwrap_or(","));
            let csv = csv.map_err(|reason| option.invalid("delimiter", reason))?;
            warnings.extend(csv.warning().map(|warning| option.message("delimiter", warning)));
            JsonSource::Csv(Box::new(csv))
        }
        OptionName::Log => {
            let format = option.choice("logFormat", &LOG_FORMATS)?.ok_or_else(|| option.missing("logFormat"))?;
            let pattern = regex(option, "matchPattern", Anchors::Both, warnings)?;
            let key = if pattern.is_some() { "matchPattern" } else { "customFieldNames" };
            let parser = LogParser::new(format, pattern, field_names(option)?);
            JsonSource::Log(parser.map_err(|reason| option.invalid(key, reason))?)
        }
        OptionName::Metadata => JsonSource::Metadata {
            metadata: option.raw("metadata").unwrap_or_default(),
            timestamp: option.choice("timestamp", &BOOLEANS)?.unwrap_or(false),
        },
    };
    let pretty = option.choice("jsonFormat", &[("COMPACT", false), ("PRETTYPRINT", true)])?.unwrap_or(false);
    Ok(Converter::Json { source, pretty })
}

fn option_name(option: &mut Section) -> Result<OptionName, String> {
    let text = option.text("optionName")?.ok_or_else(|| option.missing("optionName"))?;
    match text.trim().to_ascii_uppercase().as_str() {
        "ADDEC2METADATA" => Err(option.message(
            "optionName",
            "ADDEC2METADATA is not supported, because the agent never calls AWS; use ADDMETADATA",
        )),
        name => OPTION_NAMES.iter().find(|known| known.0 == name).map(|known| known.1).ok_or_else(|| {
            let known = OPTION_NAMES.map(|known| known.0).join(", ");
            option.message("optionName", format_args!("{text:?} is not supported; use one of {known}"))
        }),
    }
}

fn single_line(option: &mut Section) -> Result<Converter, String> {
    let mut trim = true;
    let mut separator = "";
    for name in option.texts("parseOptions")?.unwrap_or_default() {
        match name.as_str() {
            "NO_TRIM" => trim = false,
            "ESCAPE_NEW_LINE" => separator = r"\\n",
            _ => return Err(option.invalid("parseOptions", format_args!("{name:?} is not NO_TRIM or ESCAPE_NEW_LINE"))),
        }
    }
    Ok(Converter::SingleLine { trim, separator })
}

fn field_names(option: &mut Section) -> Result<Option<Vec<String>>, String> {
    let names = option.texts("customFieldNames")?.filter(|names| !names.is_empty());
    let mut seen = HashSet::new();
    if let Some(name) = names.iter().flatten().find(|name| !seen.insert(name.as_str())) {
        return Err(option.invalid("customFieldNames", format_args!("{name:?} appears twice")));
    }
    Ok(names)
}
