//! Creates a stream together with its tags and its maximum record size.

use crate::apply::Apply;
use crate::commands::checks::Gated;
use crate::commands::create_on_demand_stream::{CreateOnDemandStream, CreateOnDemandStreamError};
use crate::commands::create_stream::{CreateStream, StreamCreated};
use crate::commands::declare::{command, command_errors, encoded};
use crate::edit::Edit;
use crate::stream::Stream;
use crate::stream::tagging::{Tagging, too_many};
use anabranch_types::limits::{RECORD_BYTES_DEFAULT, RECORD_BYTES_MAX};
use anabranch_types::{RecordDistribution, Tags};

command! {
    /// Proposed for CreateStream with tags or a record size, so that no crash leaves the stream without them. The rest
    /// proceeds as for [`CreateStream`].
    pub struct CreateStreamWithSettings -> Result<StreamCreated, CreateStreamWithSettingsError> {
        pub stream: CreateStream,
        pub mode: InitialMode,
        pub max_record_bytes: u64,
        pub tags: Tags,
    }
}

encoded! {
    #[derive(Copy)]
    pub enum InitialMode {
        1 => Provisioned,
        /// As in [`CreateOnDemandStream`].
        2 => OnDemand { warm_mibps: u32, stream_limit: u32, strategy: RecordDistribution },
    }
}

command_errors! {
    CreateStreamWithSettingsError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        /// The stream or its mode is rejected.
        #[error("{reason}")]
        3 => Stream {
            reason: CreateOnDemandStreamError,
        },
        #[error("the maximum record size must be between {min} and {max} bytes")]
        4 => RecordSize {
            min: u64,
            max: u64,
        },
        #[error("the stream would have {requested} tags of {limit}")]
        5 => TagLimit {
            requested: u32,
            limit: u32,
        },
    }
}

impl Gated for CreateStreamWithSettings {
    fn change(self, edit: &mut Edit<'_>) -> Result<StreamCreated, CreateStreamWithSettingsError> {
        let CreateStreamWithSettings { stream, mode, max_record_bytes, tags } = self;
        // A late retry must not undo a newer call.
        if let Some(outcome) = stream.previous_outcome(edit.catalog()) {
            return Ok(outcome);
        }

        if !(RECORD_BYTES_DEFAULT..=RECORD_BYTES_MAX).contains(&max_record_bytes) {
            return Err(CreateStreamWithSettingsError::RecordSize { min: RECORD_BYTES_DEFAULT, max: RECORD_BYTES_MAX });
        }
        if let Some((requested, limit)) = too_many(&tags) {
            return Err(CreateStreamWithSettingsError::TagLimit { requested, limit });
        }

        let tagging = (!tags.is_empty()).then(|| Tagging { tags, recent: vec![stream.request] });
        let created = match mode {
            InitialMode::Provisioned => {
                stream.apply(edit).map_err(|reason| CreateOnDemandStreamError::Stream { reason })
            }
            InitialMode::OnDemand { warm_mibps, stream_limit, strategy } => {
                CreateOnDemandStream { stream, warm_mibps, stream_limit }.create(edit, strategy)
            }
        };
        let created = created.map_err(|reason| CreateStreamWithSettingsError::Stream { reason })?;

        let map = edit.catalog().map.stream(created.uid).cloned().expect("just created");
        let sized = map.with_stream(Stream { max_record_bytes, ..map.stream.clone() });
        edit.replace_stream(&map, sized.with_tagging(tagging));
        Ok(created)
    }
}
