//! Lists of resources or operands that can contain policy variables.
//!
//! Source: IAM user guide, variables and tags.

use crate::document::Effect;
use crate::error::InvalidPolicy;
use crate::key::Key;
use crate::request::Request;

/// Matches if any item does or, if negated, none.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Alternatives<T> {
    pub is_negated: bool,
    pub fixed: Vec<T>,
    /// These are parsed for each request, once their variables have values.
    templates: Vec<Template>,
}

/// A text with variables.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Template {
    start: String,
    /// Each variable, and the text after it.
    parts: Vec<(Key, String)>,
}

enum Unresolved {
    Absent,
    /// The value would act as a pattern.
    Wildcard,
}

impl Template {
    pub fn parse(text: &str) -> Result<Self, InvalidPolicy> {
        let part = |piece: &str| {
            let (name, after) = piece.split_once('}')?;
            let key = Key::parse(name).filter(|key| matches!(key, Key::Username | Key::PrincipalAccount))?;
            Some((key, after.to_owned()))
        };
        let mut pieces = text.split("${");
        let start = pieces.next().unwrap_or_default().to_owned();
        let parts = pieces.map(part).collect::<Option<_>>().ok_or_else(|| InvalidPolicy::Variable(text.to_owned()))?;
        Ok(Template { start, parts })
    }

    /// A pattern that matches the text for all values.
    pub fn outline(&self) -> String {
        self.parts.iter().fold(self.start.clone(), |text, (_, after)| text + "?*" + after)
    }

    fn resolve(&self, request: &Request<'_>) -> Result<String, Unresolved> {
        let mut text = self.start.clone();
        for (key, after) in &self.parts {
            let value = key.value(request).ok_or(Unresolved::Absent)?;
            if value.contains(['*', '?']) {
                return Err(Unresolved::Wildcard);
            }
            text.push_str(&value);
            text.push_str(after);
        }
        Ok(text)
    }
}

impl<T> Alternatives<T> {
    /// `invalid` gives the error for a text that `parse` rejects.
    pub fn new(
        texts: impl IntoIterator<Item = String>,
        is_negated: bool,
        parse: impl Fn(&str) -> Option<T>,
        invalid: impl Fn(String) -> InvalidPolicy,
    ) -> Result<Self, InvalidPolicy> {
        let mut list = Alternatives { is_negated, fixed: Vec::new(), templates: Vec::new() };
        for text in texts {
            let template = Template::parse(&text)?;
            let item = parse(&template.outline()).ok_or_else(|| invalid(text))?;
            if template.parts.is_empty() {
                list.fixed.push(item);
            } else {
                list.templates.push(template);
            }
        }
        Ok(list)
    }

    pub fn has_variables(&self) -> bool {
        !self.templates.is_empty()
    }

    /// If the result depends on a variable that cannot be used, a `Deny` applies and an `Allow` does not.
    pub fn has(
        &self,
        request: &Request<'_>,
        effect: Effect,
        parse: impl Fn(&str) -> Option<T>,
        matches: impl Fn(&T) -> bool,
    ) -> bool {
        if self.fixed.iter().any(&matches) {
            return !self.is_negated;
        }
        let mut result = self.is_negated;
        for template in &self.templates {
            match template.resolve(request).map(|text| parse(&text)) {
                Ok(Some(item)) if matches(&item) => return !self.is_negated,
                Ok(Some(_)) => {}
                // As in IAM, a Deny of each user's own streams does not deny all streams to a session.
                Err(Unresolved::Absent) if effect == Effect::Deny => {}
                Ok(None) | Err(_) => result = effect == Effect::Deny,
            }
        }
        result
    }
}
