//! Requests and responses of the operations on resource policies.

use crate::resource_arn::ResourceArn;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeleteResourcePolicy {
    /// The stream or consumer.
    pub resource: ResourceArn,
}

/// Returns a resource's policy as JSON, or `{}` if it has none.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GetResourcePolicy {
    /// The stream or consumer.
    pub resource: ResourceArn,
}

/// Attaches a policy to a resource, and replaces any previous one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PutResourcePolicy {
    /// The stream or consumer.
    pub resource: ResourceArn,
    /// The policy, JSON as the client wrote it.
    pub policy: String,
}
