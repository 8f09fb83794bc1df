//! Operations on resource policies.

mod delete_resource_policy;
mod get_resource_policy;
mod put_resource_policy;
mod resource;

pub(crate) use delete_resource_policy::delete_resource_policy;
pub(crate) use get_resource_policy::get_resource_policy;
pub(crate) use put_resource_policy::put_resource_policy;
