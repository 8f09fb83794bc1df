//! The state machine of a data group: appends, seals, trimming and deduplication for many shards, as a pure function of
//! the group's log (D5).
//!
//! It does no I/O, reads no clock and uses no randomness. The storage crate runs it and writes its effects.
//!
//! Start with [`GroupState::apply`], which turns a [`Command`] into [`Effects`]. [`GroupState::load`] restores the
//! state from the stored rows. All layouts are in docs/internals/formats/shard.md.
//!
//! A label such as I12 names an invariant in docs/guarantees.md. One such as D5 names a design principle in
//! docs/internals/README.md.

mod chunk;
mod chunk_key;
mod codec;
mod command;
mod effects;
mod group_state;
mod read;
mod record_ids;
mod stored_chunk;
mod tier;

pub use chunk::{CHUNK_BYTES_MAX, CHUNK_VERSION, ChunkError, ChunkReader, Record, plain_chunk_bytes};
pub use chunk_key::{CHUNK_KEY_BYTES, ChunkKey, ShardNo};
pub use codec::Malformed;
pub use command::bundle::Bundle;
pub use command::create_shards::{CreateShards, NewShard};
pub use command::drop_stream::DropStream;
pub use command::enable_extents::EnableExtents;
pub use command::forget_shards::ForgetShards;
pub use command::import::{ImportChunks, PrepareImport};
pub use command::index_bucket::IndexBucket;
pub use command::init::Init;
pub use command::outcome::{FROZEN_OUTCOME, Outcome, Rejection};
pub use command::pause_expiry::{PauseExpiry, ResumeExpiry};
pub use command::put::{PUT_RECORDS_MAX, Put, PutChunk, PutItem, PutRequest};
pub use command::put_builder::{PutBuilder, PutFull};
pub use command::put_chunks::{PutChunks, PutRecordRef, RecordInfo};
pub use command::put_outcome::{ItemOutcome, RequestOutcome, decode_put_outcome};
pub use command::running_tick::RunningTick;
pub use command::seal::Seal;
pub use command::set_retention::SetRetention;
pub use command::split::Split;
pub use command::tick::Tick;
pub use command::tier::{ImportRow, ObjectStep, Tier, TierStep};
pub use command::trim::{ShardCut, Trim};
pub use command::{ApplyError, Command};
pub use effects::{Appended, Effects, Mutation};
pub use group_state::GroupState;
pub use group_state::bucket::{Bucket, BucketId, Newest};
pub use group_state::extent::Extent;
pub use group_state::load::LoadError;
pub use group_state::policy::Policy;
pub use group_state::receipts::{Recalled, ReceiptLimits};
pub use group_state::row_key::{ROWS_FROM, ROWS_TO};
pub use group_state::shard::{Parents, Shard, ShardState};
pub use group_state::split::{ShardSet, SplitStage};
pub use group_state::stream::Stream;
pub use read::plan::{ReadPlan, ReadStep};
pub use read::time_search::TimeSearch;
pub use stored_chunk::StoredChunk;
pub use tier::extension::Extension;
pub use tier::object::{BuiltObject, HEADER_BYTES_MAX, ObjectBuilder, ObjectHeader, ObjectName, Page, tier_folder};
pub use tier::release::{Checked, ReleasePlan, is_older};
pub use tier::row::{LOST_RANGES_MAX, Removal, Run, Source, TierRow};
pub use tier::search::ObjectSearch;
pub use tier::{Target, counter_after};
