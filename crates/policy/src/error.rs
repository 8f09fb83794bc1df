//! Why a text is no policy. Where the service's words were recorded, these are they; they do not follow
//! our rules for messages.

use crate::json::Position;
use std::fmt;

/// Nothing can be judged by this text.
///
/// Source of the texts: answers of Amazon Kinesis to PutResourcePolicy as public conformance tests recorded
/// them. Those of `Key`, `Value`, `Variable` and `Resource` are ours.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidPolicy {
    /// Too long, or nothing.
    #[error("Resource policy size should be greater than 0 and less than 20000 bytes")]
    Size,
    /// No JSON, or no object.
    #[error("This policy contains invalid Json")]
    Json,
    /// A field that has to be there.
    #[error("Missing required field {0}")]
    Missing(&'static str),
    /// Another language than this.
    #[error("The policy must contain a valid version string")]
    Version,
    /// A field of the document that there is none of.
    #[error("Unknown field {0}")]
    UnknownField(String),
    /// No statements.
    #[error("Could not parse the policy: Statement is empty!")]
    NoStatements,
    /// A statement that is no object, or that says something twice.
    #[error("Could not parse the policy: Statement is not well formatted.")]
    Statement,
    /// A value of another kind than its field has, or a field of a statement that there is none of.
    #[error("Syntax error at position ({},{})", .0.line, .0.column)]
    Syntax(Position),
    /// A field that this kind of policy has not.
    #[error("Has prohibited field {0}")]
    Prohibited(String),
    /// Neither `Allow` nor `Deny`.
    #[error("Invalid effect: {0}")]
    Effect(String),
    /// An empty list of actions.
    #[error("Missing required field Action cannot be empty!")]
    NoActions,
    /// An empty list of resources: it would deny nothing, or allow everything but nothing.
    #[error("Policy statement must contain resources")]
    NoResources,
    /// An action without the service that it belongs to.
    #[error("Could not parse vendor in action")]
    Vendor,
    /// A condition operator that there is none of, or that is not known here.
    #[error("Invalid Condition type : {0}")]
    Operator(String),
    /// A condition key whose value is not known here.
    #[error("Condition key {0} is not supported")]
    Key(String),
    /// A value that cannot be compared by its operator.
    #[error("{value:?} is not a valid value for {operator}")]
    Value {
        /// The operator, as it was written.
        operator: String,
        /// The value.
        value: String,
    },
    /// Something that stands for a value of the request.
    #[error("Policy variables are not supported: {0}")]
    Variable(String),
    /// A resource that is neither everything nor an ARN.
    #[error("Resource {0} is neither * nor an ARN of six parts")]
    Resource(String),
    /// Nobody, or somebody who cannot be.
    #[error("Invalid principal in policy document.")]
    Principal,
    /// A statement that is one, but not for a resource policy.
    #[error("Resource policy contains invalid statement at line {}, column {}: {rule}", .at.line, .at.column)]
    Rule {
        /// Where the statement begins.
        at: Position,
        /// What it breaks.
        rule: BrokenRule,
    },
}

/// What a statement of a resource policy breaks. Source of the texts: as [`InvalidPolicy`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BrokenRule {
    /// A statement's name with other characters than letters and digits.
    #[error("The following Statement Ids are invalid: {0}, ")]
    Sid(String),
    /// Two statements of one name.
    #[error("The Statement Ids in the policy are not unique")]
    RepeatedSid,
    /// An action of another service.
    #[error("Action field includes AWS services that are inconsistent with specified vendor")]
    OtherService,
    /// Patterns in the place of actions.
    #[error("The resource policy cannot contain invalid actions: [{}].", .0.join(", "))]
    Wildcards(Vec<String>),
    /// Actions that cannot be shared, or not those of such a resource.
    #[error("The following action names are invalid: {}", Quoted(.0))]
    Actions(Vec<String>),
    /// Everybody.
    #[error("The resource policy cannot contain the wildcard principal.")]
    WildcardPrincipal,
    /// Principals that are no accounts, users or roles.
    #[error("The resource policy cannot contain {0} principals.")]
    PrincipalKind(String),
    /// None or several resources.
    #[error("The resource policy must contain exactly one resource.")]
    Resources,
    /// Another resource than the one that the policy hangs on.
    #[error("The resource policy's resource must be the same as the resource ARN.")]
    OtherResource,
}

/// A list of texts in quotes.
struct Quoted<'a>(&'a [String]);

impl fmt::Display for Quoted<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, text) in self.0.iter().enumerate() {
            write!(f, "{}\"{text}\"", if index == 0 { "" } else { ", " })?;
        }
        Ok(())
    }
}
