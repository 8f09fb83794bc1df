//! How a request names its stream.

use anabranch_types::{StreamArn, StreamName};

/// Names a stream by name or by ARN. At least one is required. If both are given, they must agree.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamSelector {
    pub name: Option<StreamName>,
    pub arn: Option<StreamArn>,
}

impl StreamSelector {
    pub fn by_name(name: StreamName) -> Self {
        StreamSelector { name: Some(name), arn: None }
    }

    /// The stream's name, from either field.
    pub fn stream_name(&self) -> Option<&StreamName> {
        self.name.as_ref().or(self.arn.as_ref().map(|arn| &arn.name))
    }
}
