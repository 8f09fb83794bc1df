//! Parses `ResourceARN`.

use anabranch_types::{AttachmentArn, ConsumerArn, InvalidArn, StreamArn};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ResourceArn {
    /// `arn:<partition>:kinesis:<region>:<account>:stream/<name>`
    Stream(StreamArn),
    /// `<arn of the stream>/consumer/<name>:<creation, seconds>`
    Consumer(ConsumerArn),
    /// A queue or a channel.
    Attachment(AttachmentArn),
    /// The unparsed ARN of a consumer, a queue or a channel that cannot exist.
    Other(String),
}

impl ResourceArn {
    /// Parses any ARN that has the form of a Kinesis resource.
    ///
    /// # Errors
    /// [`InvalidArn`] for anything else.
    pub fn parse(text: &str) -> Result<Self, InvalidArn> {
        if let Ok(stream) = StreamArn::parse(text) {
            return Ok(ResourceArn::Stream(stream));
        }
        if let Ok(consumer) = ConsumerArn::parse(text) {
            return Ok(ResourceArn::Consumer(consumer));
        }
        if let Some(attachment) = AttachmentArn::parse(text) {
            return Ok(ResourceArn::Attachment(attachment));
        }
        let resource = text.splitn(6, ':').nth(5).ok_or(InvalidArn)?;
        let is_consumer = resource.starts_with("stream/") && resource.contains("/consumer/");
        let is_other = is_consumer || resource.starts_with("channel/") || resource.starts_with("queue/");
        if is_other { Ok(ResourceArn::Other(text.to_owned())) } else { Err(InvalidArn) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn streams_and_consumers_are_distinguished_from_other_and_invalid_arns() {
        let arn = |resource: &str| format!("arn:aws:kinesis:eu-west-1:000000000042:{resource}");
        let stream = arn("stream/orders");
        let parsed = StreamArn::parse(&stream).map(ResourceArn::Stream);
        assert_eq!(ResourceArn::parse(&stream), parsed);
        let consumer = arn("stream/orders/consumer/billing:1742000000");
        let parsed = ConsumerArn::parse(&consumer).map(ResourceArn::Consumer);
        assert_eq!(ResourceArn::parse(&consumer).ok(), parsed.ok());
        for other in ["stream/orders/consumer/billing:never", "channel/orders", "queue/orders"] {
            assert_eq!(ResourceArn::parse(&arn(other)), Ok(ResourceArn::Other(arn(other))));
        }
        for bad in ["", "stream/orders", &arn("stream/a b"), &arn("stream/orders/shard/0"), &arn("substream/orders")] {
            assert_eq!(ResourceArn::parse(bad), Err(InvalidArn), "{bad:?}");
        }
    }
}
