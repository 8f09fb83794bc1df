//! Policy parse errors. Texts that were recorded from AWS are kept exactly.

use crate::json::Position;
use std::fmt;

/// The text is not a valid policy.
///
/// Source of the texts: responses of Amazon Kinesis to PutResourcePolicy, as recorded by public conformance tests.
/// Those of `Key`, `Value`, `Resource` and the errors about variables and providers are ours.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidPolicy {
    /// The text is empty or too long.
    #[error("Resource policy size should be greater than 0 and less than 20000 bytes")]
    Size,
    /// The text is not a JSON object.
    #[error("This policy contains invalid Json")]
    Json,
    #[error("Missing required field {0}")]
    Missing(&'static str),
    /// The policy language version is unknown.
    #[error("The policy must contain a valid version string")]
    Version,
    #[error("Unknown field {0}")]
    UnknownField(String),
    #[error("Could not parse the policy: Statement is empty!")]
    NoStatements,
    /// A statement is not an object, or repeats a field.
    #[error("Could not parse the policy: Statement is not well formatted.")]
    Statement,
    /// A value has the wrong type, or a statement has an unknown field.
    #[error("Syntax error at position ({},{})", .0.line, .0.column)]
    Syntax(Position),
    /// This kind of policy does not allow the field.
    #[error("Has prohibited field {0}")]
    Prohibited(String),
    /// Neither `Allow` nor `Deny`.
    #[error("Invalid effect: {0}")]
    Effect(String),
    #[error("Missing required field Action cannot be empty!")]
    NoActions,
    /// An empty list of resources, which would match either nothing or everything.
    #[error("Policy statement must contain resources")]
    NoResources,
    /// An action has no service prefix.
    #[error("Could not parse vendor in action")]
    Vendor,
    /// A condition operator is unknown or unsupported.
    #[error("Invalid Condition type : {0}")]
    Operator(String),
    #[error("Condition key {0} is not supported")]
    Key(String),
    /// A value that cannot be compared by its operator.
    #[error("{value:?} is not a valid value for {operator}")]
    Value { operator: String, value: String },
    #[error("Policy variables other than aws:username and aws:PrincipalAccount are not supported: {0}")]
    Variable(String),
    /// In an older version, IAM reads a variable as plain text.
    #[error("Policy variables need \"Version\": \"2012-10-17\"")]
    VariableVersion,
    #[error("Resource {0} is neither * nor an ARN of six parts")]
    Resource(String),
    /// A principal is missing or malformed.
    #[error("Invalid principal in policy document.")]
    Principal,
    #[error("There is no issuer {0:?}: add it to [[issuers]], and name it here without https://")]
    UnknownProvider(String),
    #[error("A statement admits every token of {0}: add a StringEquals or StringLike condition on {0}:sub")]
    AnySubject(String),
    #[error("A condition names the issuer {0:?}, which is not a Federated principal of its statement")]
    OtherProvider(String),
    /// A well-formed statement is not allowed in a resource policy.
    #[error("Resource policy contains invalid statement at line {}, column {}: {rule}", .at.line, .at.column)]
    Rule {
        /// Where the statement begins.
        at: Position,
        rule: BrokenRule,
    },
}

/// A rule for the statements of a resource policy. Source of the texts: as for [`InvalidPolicy`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BrokenRule {
    /// A statement id is not alphanumeric.
    #[error("The following Statement Ids are invalid: {0}, ")]
    Sid(String),
    /// Two statements have the same id.
    #[error("The Statement Ids in the policy are not unique")]
    RepeatedSid,
    #[error("Action field includes AWS services that are inconsistent with specified vendor")]
    OtherService,
    #[error("The resource policy cannot contain invalid actions: [{}].", .0.join(", "))]
    Wildcards(Vec<String>),
    /// Actions cannot be shared, or do not apply to this type of resource.
    #[error("The following action names are invalid: {}", Quoted(.0))]
    Actions(Vec<String>),
    #[error("The resource policy cannot contain the wildcard principal.")]
    WildcardPrincipal,
    /// A principal is not an account, user or role.
    #[error("The resource policy cannot contain {0} principals.")]
    PrincipalKind(String),
    /// None or several resources.
    #[error("The resource policy must contain exactly one resource.")]
    Resources,
    /// The resource is not the one that the policy is attached to.
    #[error("The resource policy's resource must be the same as the resource ARN.")]
    OtherResource,
}

/// Displays strings quoted and comma-separated.
struct Quoted<'a>(&'a [String]);

impl fmt::Display for Quoted<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, text) in self.0.iter().enumerate() {
            write!(f, "{}\"{text}\"", if index == 0 { "" } else { ", " })?;
        }
        Ok(())
    }
}
