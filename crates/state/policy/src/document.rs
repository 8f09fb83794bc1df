//! Parses a policy document into statements, and checks its fields and their types.
//!
//! The order of the checks decides which of several errors is reported. It follows recorded responses of
//! PutResourcePolicy. Identity policies use the same order.

use crate::condition::Condition;
use crate::error::InvalidPolicy;
use crate::json::{Node, Position};
use crate::relevance::is_relevant_resource;
use anabranch_types::without_bom;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Grants or denies actions to its holder.
    Identity,
    /// Grants or denies access to the resource that it is attached to.
    Resource,
    /// Names the callers that may assume its role.
    Trust,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Effect {
    Allow,
    Deny,
}

impl Effect {
    /// Whether a match in a list, which may be negated, takes rights away. Such a match ignores the account: a cluster
    /// has only one, and a policy from AWS names another.
    pub fn restricts(self, is_negated: bool) -> bool {
        (self == Effect::Deny) != is_negated
    }
}

/// A statement whose required fields are present and well-typed.
pub(crate) struct RawStatement {
    pub at: Position,
    pub sid: Option<String>,
    pub effect: Effect,
    /// Principal names by type. A bare `*` has the type `*`. Empty in identity policies.
    pub principals: Vec<(String, Vec<String>)>,
    pub actions: Names,
    pub resources: Names,
    pub conditions: Vec<Condition>,
    /// Why it cannot be evaluated. Only identity policies get this far with a fault.
    pub fault: Option<InvalidPolicy>,
}

/// A list of names, or its complement.
pub(crate) struct Names {
    pub is_negated: bool,
    pub names: Vec<String>,
}

const VERSIONS: [&str; 2] = ["2012-10-17", "2008-10-17"];
const STATEMENT_FIELDS: [&str; 9] =
    ["Sid", "Effect", "Principal", "NotPrincipal", "Action", "NotAction", "Resource", "NotResource", "Condition"];

impl Kind {
    /// The required fields of a statement, each with its alternative.
    fn required(self) -> &'static [(&'static str, &'static str)] {
        match self {
            Kind::Identity => &[("Effect", "Effect"), ("Action", "NotAction"), ("Resource", "NotResource")],
            Kind::Trust => &[("Effect", "Effect"), ("Principal", "Principal"), ("Action", "Action")],
            Kind::Resource => {
                &[("Effect", "Effect"), ("Principal", "Principal"), ("Action", "Action"), ("Resource", "Resource")]
            }
        }
    }

    fn prohibits(self, field: &str) -> bool {
        match self {
            Kind::Identity => matches!(field, "Principal" | "NotPrincipal"),
            Kind::Trust => matches!(field, "NotPrincipal" | "NotAction" | "Resource" | "NotResource"),
            Kind::Resource => matches!(field, "NotPrincipal" | "NotAction" | "NotResource"),
        }
    }
}

pub(crate) fn parse(text: &str, kind: Kind) -> Result<Vec<RawStatement>, InvalidPolicy> {
    let fields = Fields(Node::document(without_bom(text)).and_then(Node::members).ok_or(InvalidPolicy::Json)?);
    match fields.get("Version").map(Node::text) {
        // The version defaults to the older one. Source: IAM user guide, Version.
        None if kind != Kind::Resource => {}
        None => return Err(InvalidPolicy::Missing("Version")),
        Some(version) if version.as_deref().is_some_and(|version| VERSIONS.contains(&version)) => {}
        Some(_) => return Err(InvalidPolicy::Version),
    }
    if let Some(unknown) = fields.names().find(|name| !["Version", "Id", "Statement"].contains(name)) {
        return Err(InvalidPolicy::UnknownField(unknown.to_owned()));
    }
    let has_variables = fields.get("Version").and_then(Node::text).as_deref() == Some(VERSIONS[0]);
    let statements = fields.required("Statement")?;
    if let Some(several) = statements.items() {
        if several.is_empty() {
            return Err(InvalidPolicy::NoStatements);
        }
        return several
            .into_iter()
            .map(|statement| read_statement(statement, statement.position_before(), kind, has_variables))
            .collect();
    }
    Ok(vec![read_statement(statements, statements.position_after(), kind, has_variables)?])
}

/// `has_variables` is whether the document's version has policy variables.
fn read_statement(
    statement: Node<'_>,
    at: Position,
    kind: Kind,
    has_variables: bool,
) -> Result<RawStatement, InvalidPolicy> {
    let fields = Fields(statement.members().ok_or(InvalidPolicy::Statement)?);
    for (name, value) in &fields.0 {
        if kind.prohibits(name) {
            return Err(InvalidPolicy::Prohibited(name.clone()));
        }
        if !STATEMENT_FIELDS.contains(&name.as_str()) {
            return Err(InvalidPolicy::Syntax(value.position_after()));
        }
    }
    let sid = fields.get("Sid").map(text).transpose()?;
    let missing = kind.required().iter().find(|(name, other)| fields.get(name).or(fields.get(other)).is_none());
    if let Some((name, _)) = missing {
        return Err(InvalidPolicy::Missing(name));
    }
    let effect = match text(fields.required("Effect")?)?.as_str() {
        "Allow" => Effect::Allow,
        "Deny" => Effect::Deny,
        other => return Err(InvalidPolicy::Effect(other.to_owned())),
    };
    let principals = fields.get("Principal").map(principals).transpose()?.unwrap_or_default();
    let actions = fields.either("Action", "NotAction")?;
    if actions.names.is_empty() {
        return Err(InvalidPolicy::NoActions);
    }
    if !actions.names.iter().all(|action| action == "*" || action.contains(':')) {
        return Err(InvalidPolicy::Vendor);
    }
    let resources = match kind {
        Kind::Trust => Names { is_negated: false, names: Vec::new() },
        Kind::Identity | Kind::Resource => fields.either("Resource", "NotResource")?,
    };
    if kind == Kind::Identity && resources.names.is_empty() {
        return Err(InvalidPolicy::NoResources);
    }
    let mut raw = RawStatement { at, sid, effect, principals, actions, resources, conditions: Vec::new(), fault: None };
    if let Some(value) = fields.get("Condition") {
        read_conditions(value, kind, &mut raw)?;
    }
    let is_template = |name: &String| name.contains("${") && is_relevant_resource(name);
    if !has_variables
        && (raw.conditions.iter().any(Condition::has_variables) || raw.resources.names.iter().any(is_template))
    {
        raw.add_fault(InvalidPolicy::VariableVersion, kind)?;
    }
    Ok(raw)
}

impl RawStatement {
    fn add_fault(&mut self, fault: InvalidPolicy, kind: Kind) -> Result<(), InvalidPolicy> {
        if kind != Kind::Identity {
            return Err(fault);
        }
        self.fault.get_or_insert(fault);
        Ok(())
    }
}

fn principals(value: Node<'_>) -> Result<Vec<(String, Vec<String>)>, InvalidPolicy> {
    if value.text().is_some_and(|everybody| everybody == "*") {
        return Ok(vec![("*".to_owned(), Vec::new())]);
    }
    let kinds = value.members().ok_or_else(|| InvalidPolicy::Syntax(value.position_after()))?;
    kinds.into_iter().map(|(kind, names)| Ok((kind, texts(names)?))).collect()
}

fn read_conditions(value: Node<'_>, kind: Kind, raw: &mut RawStatement) -> Result<(), InvalidPolicy> {
    for (operator, keys) in value.members().ok_or_else(|| InvalidPolicy::Syntax(value.position_after()))? {
        for (key, operand) in keys.members().ok_or_else(|| InvalidPolicy::Syntax(keys.position_after()))? {
            let operands = operand.items().unwrap_or_else(|| vec![operand]);
            if operands.is_empty() {
                return Err(InvalidPolicy::Syntax(operand.position_after()));
            }
            let parse = |value: Node<'_>| value.scalar().ok_or_else(|| InvalidPolicy::Syntax(value.position_after()));
            let values = operands.into_iter().map(parse).collect::<Result<_, _>>()?;
            match Condition::new(&operator, &key, values, kind) {
                Ok(condition) => raw.conditions.push(condition),
                Err(fault) => raw.add_fault(fault, kind)?,
            }
        }
    }
    Ok(())
}

fn text(value: Node<'_>) -> Result<String, InvalidPolicy> {
    value.text().ok_or_else(|| InvalidPolicy::Syntax(value.position_after()))
}

/// Parses a string or a list of strings.
fn texts(value: Node<'_>) -> Result<Vec<String>, InvalidPolicy> {
    match value.items() {
        Some(items) => items.into_iter().map(text).collect(),
        None => text(value).map(|text| vec![text]),
    }
}

struct Fields<'a>(Vec<(String, Node<'a>)>);

impl<'a> Fields<'a> {
    fn names(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|(name, _)| name.as_str())
    }

    fn get(&self, name: &str) -> Option<Node<'a>> {
        self.0.iter().find(|(own, _)| own == name).map(|(_, value)| *value)
    }

    fn required(&self, name: &'static str) -> Result<Node<'a>, InvalidPolicy> {
        self.get(name).ok_or(InvalidPolicy::Missing(name))
    }

    /// The names in `name` or in `negation`. Exactly one of the two must be present.
    fn either(&self, name: &'static str, negation: &'static str) -> Result<Names, InvalidPolicy> {
        let (value, is_negated) = match (self.get(name), self.get(negation)) {
            (Some(_), Some(_)) => return Err(InvalidPolicy::Prohibited(negation.to_owned())),
            (Some(value), None) => (value, false),
            (None, Some(value)) => (value, true),
            (None, None) => return Err(InvalidPolicy::Missing(name)),
        };
        Ok(Names { is_negated, names: texts(value)? })
    }
}
