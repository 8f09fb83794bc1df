//! Adds a node that lacks some roles.

use crate::apply::Apply;
use crate::cluster::roles::NodeRoles;
use crate::codec::fields;
use crate::command::Command;
use crate::commands::{CommandKind, NodeRegistered, RegisterNode, RegisterNodeError};
use crate::edit::Edit;

/// Like [`RegisterNode`], which gives a node every role. The roles are part of the registration, because placement
/// uses a node at once.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RegisterNodeWithRoles {
    pub node: RegisterNode,
    pub roles: NodeRoles,
}

fields!(RegisterNodeWithRoles { node, roles });

impl Command for RegisterNodeWithRoles {
    const KIND: CommandKind = CommandKind::RegisterNodeWithRoles;
    type Output = NodeRegistered;
    type Error = RegisterNodeError;
}

impl Apply for RegisterNodeWithRoles {
    fn apply(self, edit: &mut Edit<'_>) -> Result<NodeRegistered, RegisterNodeError> {
        self.node.register(edit, self.roles, Self::KIND.level())
    }
}
