//! Adds a node that lacks some roles.

use crate::apply::Apply;
use crate::cluster::roles::NodeRoles;
use crate::command::Command;
use crate::commands::declare::command;
use crate::commands::{NodeRegistered, RegisterNode, RegisterNodeError};
use crate::edit::Edit;

command! {
    /// Like [`RegisterNode`], which gives a node every role. The roles are part of the registration, because placement
    /// uses a node at once.
    pub struct RegisterNodeWithRoles -> Result<NodeRegistered, RegisterNodeError> {
        pub node: RegisterNode,
        pub roles: NodeRoles,
    }
}

impl Apply for RegisterNodeWithRoles {
    fn apply(self, edit: &mut Edit<'_>) -> Result<NodeRegistered, RegisterNodeError> {
        self.node.register(edit, self.roles, Self::KIND.level())
    }
}
