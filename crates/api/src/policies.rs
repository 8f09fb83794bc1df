//! Requests and responses of the operations on resource policies.

use crate::resource_arn::ResourceArn;

/// Takes the policy off a resource, so that nobody but its owner may use it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeleteResourcePolicy {
    /// Which resource.
    pub resource: ResourceArn,
}

/// Asks for the policy of a resource; the answer is its JSON, `{}` when it has none.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GetResourcePolicy {
    /// Which resource.
    pub resource: ResourceArn,
}

/// Says who else may do what with a resource, in place of what was said before.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PutResourcePolicy {
    /// Which resource.
    pub resource: ResourceArn,
    /// The policy, JSON as the client wrote it.
    pub policy: String,
}
