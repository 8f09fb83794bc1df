//! The resource that a request acts on.

use crate::{attachments, resolve};
use anabranch_catalog::{Attachment, Consumer, ResourcePolicy, ShardMap, StreamMap};
use anabranch_service::{ApiError, ConsumerSelector, RequestContext, ResourceArn, StreamSelector, messages};
use anabranch_types::{AttachmentArn, ConsumerArn, ConsumerName, StreamArn, StreamName, StreamUid, Tags};
use std::sync::Arc;

/// A resource as the request names it.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Target<'a> {
    Account,
    Stream(&'a StreamSelector),
    StreamName(&'a StreamName),
    StreamArn(&'a StreamArn),
    /// From a decrypted page token.
    StreamUid(StreamUid),
    Consumer(&'a ConsumerSelector),
    ConsumerArn(&'a ConsumerArn),
    Attachment(&'a AttachmentArn),
    Resource(&'a ResourceArn),
}

/// A target resolved in this node's view. It may not exist, which an unauthorized caller must not learn.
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
    Attachment {
        arn: &'a AttachmentArn,
        found: Option<(&'a Arc<StreamMap>, &'a Arc<Attachment>)>,
    },
    /// A table or one of its indexes, with the table's tags.
    Table {
        path: &'a str,
        tags: &'a Tags,
    },
    /// Another kind of resource. Holds the part of its ARN after the account.
    Other(&'a str),
}

impl<'a> Target<'a> {
    /// The stream whose call rate applies.
    pub fn stream_name(self) -> Option<&'a StreamName> {
        match self {
            Target::Stream(selector) => selector.stream_name(),
            Target::StreamName(name) => Some(name),
            Target::StreamArn(arn) => Some(&arn.name),
            Target::Consumer(selector) => selector.stream_name(),
            Target::ConsumerArn(arn) => Some(&arn.stream.name),
            Target::Account | Target::StreamUid(_) | Target::Attachment(_) | Target::Resource(_) => None,
        }
    }

    /// The ARN of the stream, if the request names the target by an ARN.
    pub fn stream_arn(self) -> Option<&'a StreamArn> {
        match self {
            Target::Stream(selector) => selector.arn.as_ref(),
            Target::StreamArn(arn) | Target::Resource(ResourceArn::Stream(arn)) => Some(arn),
            Target::ConsumerArn(arn) | Target::Resource(ResourceArn::Consumer(arn)) => Some(&arn.stream),
            Target::Consumer(selector) => selector.arn.as_ref().map(|arn| &arn.stream).or(selector.stream.as_ref()),
            Target::Account
            | Target::StreamName(_)
            | Target::StreamUid(_)
            | Target::Attachment(_)
            | Target::Resource(ResourceArn::Attachment(_) | ResourceArn::Other(_)) => None,
        }
    }

    pub fn attachment_arn(self) -> Option<&'a AttachmentArn> {
        match self {
            Target::Attachment(arn) | Target::Resource(ResourceArn::Attachment(arn)) => Some(arn),
            _ => None,
        }
    }

    /// Resolves the target in `map`, without a refresh.
    ///
    /// # Errors
    /// The operation's own error if the request's names are missing or inconsistent.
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
            Target::Attachment(arn) | Target::Resource(ResourceArn::Attachment(arn)) => {
                Found::Attachment { arn, found: attachments::find_in(map, context, arn) }
            }
            Target::Consumer(_) => return Err(messages::no_consumer_named()),
            Target::Resource(ResourceArn::Other(arn)) => Found::Other(arn.splitn(6, ':').nth(5).unwrap_or(arn)),
        })
    }
}

/// The ARN of a consumer given by name. Its creation time is 0 if it does not exist.
fn consumer_named(stream: &StreamArn, name: &ConsumerName, map: Option<&Arc<StreamMap>>) -> ConsumerArn {
    let consumer = map.and_then(|map| map.consumer(name));
    let created_s = consumer.map_or(0, |consumer| consumer.created.as_secs());
    ConsumerArn { stream: stream.clone(), name: name.clone(), created_s }
}

/// The consumer that `arn` denotes. Both the name and the creation time must match.
fn consumer_of<'a>(arn: &ConsumerArn, map: Option<&'a Arc<StreamMap>>) -> Option<&'a Consumer> {
    map?.consumer(&arn.name).filter(|consumer| consumer.created.as_secs() == arn.created_s)
}

impl Found<'_> {
    /// The resource's tags, if it exists.
    pub fn tags(&self) -> Option<&Tags> {
        match self {
            Found::Stream { map, .. } => map.map(|map| map.tags()),
            Found::Consumer { arn, map } => consumer_of(arn, *map).map(|consumer| &consumer.tags),
            Found::Attachment { found, .. } => found.map(|(_, attachment)| &attachment.tags),
            Found::Table { tags, .. } => Some(tags),
            Found::Account | Found::Other(_) => None,
        }
    }

    /// The stream that the resource is or belongs to.
    pub fn stream_name(&self) -> Option<&StreamName> {
        match self {
            Found::Stream { name, .. } => Some(name),
            Found::Consumer { arn, .. } => Some(&arn.stream.name),
            Found::Attachment { found, .. } => found.map(|(map, _)| &map.stream.name),
            Found::Account | Found::Table { .. } | Found::Other(_) => None,
        }
    }

    /// Whether the view has everything that policy evaluation needs.
    pub fn is_known(&self) -> bool {
        match self {
            Found::Stream { map, .. } => map.is_some(),
            Found::Consumer { arn, map } => consumer_of(arn, *map).is_some(),
            Found::Attachment { found, .. } => found.is_some(),
            Found::Account | Found::Table { .. } | Found::Other(_) => true,
        }
    }

    pub fn policy(&self) -> Option<&ResourcePolicy> {
        match self {
            Found::Stream { map, .. } => (*map)?.policy(None),
            Found::Consumer { arn, map } => (*map)?.policy(Some(consumer_of(arn, *map)?.id)),
            Found::Attachment { found, .. } => found.and_then(|(map, attachment)| map.policy(Some(attachment.version))),
            Found::Account | Found::Table { .. } | Found::Other(_) => None,
        }
    }

    /// The part of the ARN after the account, or `None` for the account itself.
    pub fn path(&self) -> Option<String> {
        match self {
            Found::Account => None,
            Found::Stream { name, .. } => Some(format!("stream/{name}")),
            Found::Consumer { arn, .. } => {
                Some(format!("stream/{}/consumer/{}:{}", arn.stream.name, arn.name, arn.created_s))
            }
            Found::Attachment { arn, .. } => Some(format!("{}/{}", arn.kind, arn.id)),
            Found::Table { path, .. } | Found::Other(path) => Some((*path).to_owned()),
        }
    }
}
