//! A backend that records request contexts and plays back subscription events.

use anabranch_api::*;
use std::collections::VecDeque;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

/// ListStreams returns at once. DescribeStream and PutRecord never return.
#[derive(Default)]
pub(super) struct FakeBackend {
    pub(super) contexts: Mutex<Vec<RequestContext>>,
    /// The events of a subscription. After them it ends, unless `is_endless` is set.
    pub(super) events: Mutex<VecDeque<Result<SubscribeToShardEvent, ApiError>>>,
    pub(super) is_endless: AtomicBool,
}

impl PartialKinesis for FakeBackend {
    type Subscription = ();

    async fn create_stream(&self, _: &RequestContext, _: CreateStream) -> Result<(), ApiError> {
        Ok(())
    }

    async fn describe_stream(&self, _: &RequestContext, _: DescribeStream) -> Result<StreamDescription, ApiError> {
        std::future::pending().await
    }

    async fn list_streams(&self, context: &RequestContext, _: ListStreams) -> Result<ListStreamsOutput, ApiError> {
        self.contexts.lock().expect("no test panics in here").push(context.clone());
        Ok(ListStreamsOutput { streams: Vec::new(), next_token: None })
    }

    async fn put_record(&self, _: &RequestContext, _: PutRecord) -> Result<PutRecordOutput, ApiError> {
        std::future::pending().await
    }

    async fn subscribe_to_shard(&self, _: &RequestContext, _: SubscribeToShard) -> Result<(), ApiError> {
        let is_rejected = self.events.lock().expect("no test panics in here").is_empty();
        if is_rejected { Err(ApiError::new(ErrorCode::ResourceInUse, "taken")) } else { Ok(()) }
    }

    async fn next_event(&self, _: &mut ()) -> Result<Option<SubscribeToShardEvent>, ApiError> {
        let event = self.events.lock().expect("no test panics in here").pop_front();
        match event {
            Some(event) => event.map(Some),
            None if self.is_endless.load(Ordering::Relaxed) => std::future::pending().await,
            None => Ok(None),
        }
    }
}
