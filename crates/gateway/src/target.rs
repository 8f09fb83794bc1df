//! What a request is about, by the name that it has for it.

use crate::resolve;
use anabranch_api::{ApiError, ConsumerSelector, RequestContext, ResourceArn, StreamSelector, messages};
use anabranch_catalog::{Consumer, ResourcePolicy, ShardMap, StreamMap};
use anabranch_types::{ConsumerArn, ConsumerName, StreamArn, StreamName, StreamUid, Tags};
use std::sync::Arc;

/// What a request names.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Target<'a> {
    /// The account as a whole.
    Account,
    Stream(&'a StreamSelector),
    StreamName(&'a StreamName),
    StreamArn(&'a StreamArn),
    /// Of a token that was sealed here.
    StreamUid(StreamUid),
    Consumer(&'a ConsumerSelector),
    ConsumerArn(&'a ConsumerArn),
    Resource(&'a ResourceArn),
}

/// What that is, as far as this node knows. It need not be there: who may not use it is not told.
#[derive(Debug, Clone)]
pub(crate) enum Found<'a> {
    Account,
    Stream {
        name: StreamName,
        map: Option<&'a Arc<StreamMap>>,
    },
    Consumer {
        arn: ConsumerArn,
        map: Option<&'a Arc<StreamMap>>,
    },
    /// A resource of another kind, as its ARN has it after the account.
    Other(&'a str),
}

impl<'a> Target<'a> {
    /// The stream to name in a call-rate error.
    pub fn stream_name(self) -> Option<&'a StreamName> {
        match self {
            Target::Stream(selector) => selector.stream_name(),
            Target::StreamName(name) => Some(name),
            Target::StreamArn(arn) => Some(&arn.name),
            Target::Consumer(selector) => selector.stream_name(),
            Target::ConsumerArn(arn) => Some(&arn.stream.name),
            Target::Account | Target::StreamUid(_) | Target::Resource(_) => None,
        }
    }

    /// Looks for it in `map`, without asking anybody.
    ///
    /// # Errors
    /// What the operation itself would answer: nothing is named, or what is named disagrees.
    pub fn find(self, context: &RequestContext, map: &'a ShardMap) -> Result<Found<'a>, ApiError> {
        let named = |name: StreamName| Found::Stream { map: map.stream_named(context.account, &name), name };
        let of_arn = |arn: &StreamArn| map.stream_named(context.account_of(arn.account), &arn.name);
        Ok(match self {
            Target::Account => Found::Account,
            Target::Stream(selector) => named(resolve::stream_name(context, selector)?),
            Target::StreamName(name) => named(name.clone()),
            Target::StreamArn(arn) | Target::Resource(ResourceArn::Stream(arn)) => {
                Found::Stream { name: arn.name.clone(), map: of_arn(arn) }
            }
            Target::StreamUid(uid) => match map.stream(uid) {
                Some(stream) => Found::Stream { name: stream.stream.name.clone(), map: Some(stream) },
                None => return Err(messages::invalid_next_token()),
            },
            Target::ConsumerArn(arn) | Target::Resource(ResourceArn::Consumer(arn)) => {
                Found::Consumer { arn: arn.clone(), map: of_arn(&arn.stream) }
            }
            Target::Consumer(ConsumerSelector { arn: Some(arn), .. }) => {
                Found::Consumer { arn: arn.clone(), map: of_arn(&arn.stream) }
            }
            Target::Consumer(ConsumerSelector { arn: None, stream: Some(stream), name: Some(name) }) => {
                let map = of_arn(stream);
                Found::Consumer { arn: consumer_named(stream, name, map), map }
            }
            Target::Consumer(_) => return Err(messages::no_consumer_named()),
            Target::Resource(ResourceArn::Other(arn)) => Found::Other(arn.splitn(6, ':').nth(5).unwrap_or(arn)),
        })
    }
}

/// The ARN of a consumer that is called by its name; of one that is not there, with no second of creation.
fn consumer_named(stream: &StreamArn, name: &ConsumerName, map: Option<&Arc<StreamMap>>) -> ConsumerArn {
    let consumer = map.and_then(|map| map.consumer(name));
    let created_s = consumer.map_or(0, |consumer| consumer.created.as_secs());
    ConsumerArn { stream: stream.clone(), name: name.clone(), created_s }
}

/// The consumer that `arn` means: a namesake that was registered at another time is another one.
fn consumer_of<'a>(arn: &ConsumerArn, map: Option<&'a Arc<StreamMap>>) -> Option<&'a Consumer> {
    map?.consumer(&arn.name).filter(|consumer| consumer.created.as_secs() == arn.created_s)
}

impl Found<'_> {
    /// Its tags, where it is known.
    pub fn tags(&self) -> Option<&Tags> {
        match self {
            Found::Stream { map, .. } => map.map(|map| map.tags()),
            Found::Consumer { arn, map } => consumer_of(arn, *map).map(|consumer| &consumer.tags),
            Found::Account | Found::Other(_) => None,
        }
    }

    /// Whether all is known that policies could look at.
    pub fn is_known(&self) -> bool {
        match self {
            Found::Stream { map, .. } => map.is_some(),
            Found::Consumer { arn, map } => consumer_of(arn, *map).is_some(),
            Found::Account | Found::Other(_) => true,
        }
    }

    /// The policy that hangs on it.
    pub fn policy(&self) -> Option<&ResourcePolicy> {
        match self {
            Found::Stream { map, .. } => (*map)?.policy(None),
            Found::Consumer { arn, map } => (*map)?.policy(Some(consumer_of(arn, *map)?.id)),
            Found::Account | Found::Other(_) => None,
        }
    }

    /// What follows the account in its ARN; none for the account itself.
    pub fn path(&self) -> Option<String> {
        match self {
            Found::Account => None,
            Found::Stream { name, .. } => Some(format!("stream/{name}")),
            Found::Consumer { arn, .. } => {
                Some(format!("stream/{}/consumer/{}:{}", arn.stream.name, arn.name, arn.created_s))
            }
            Found::Other(path) => Some((*path).to_owned()),
        }
    }
}
