//! The query protocol: parameters such as `A.member.1.B=c` in requests, and XML in responses.

use super::DEPTH_MAX;
use crate::value::Value;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// The longest parameter name. Sorting scans names repeatedly, so this bounds its time.
const PATH_BYTES_MAX: usize = 128;

pub(super) fn decode(body: &[u8]) -> Result<Value, &'static str> {
    let pairs: Vec<_> = form_urlencoded::parse(body).collect();
    if pairs.iter().any(|(path, _)| path.len() > PATH_BYTES_MAX) {
        return Err("a parameter name is too long");
    }
    let mut pairs: Vec<_> = pairs.iter().map(|(path, value)| (&**path, &**value)).collect();
    nest(&mut pairs, DEPTH_MAX)
}

/// Builds the value of parameters whose common prefix has been removed.
fn nest(pairs: &mut [(&str, &str)], depth: usize) -> Result<Value, &'static str> {
    match pairs {
        [("", value)] => return Ok((*value).into()),
        _ if pairs.iter().any(|(path, _)| path.is_empty()) => return Err("a parameter occurs twice"),
        _ => {}
    }
    let depth = depth.checked_sub(1).ok_or("a parameter is nested too deeply")?;
    // Shorter names come first, so that item 10 follows item 9.
    pairs.sort_unstable_by_key(|(path, _)| (split(path).0.len(), split(path).0));
    let mut members: Vec<(Box<str>, Value)> = Vec::new();
    for group in pairs.chunk_by_mut(|one, other| split(one.0).0 == split(other.0).0) {
        let name = split(group[0].0).0;
        group.iter_mut().for_each(|(path, _)| *path = split(path).1);
        members.push((name.into(), nest(group, depth)?));
    }
    Ok(match &mut members[..] {
        [(name, Value::Map(items))] if &**name == "member" => {
            Value::list(std::mem::take(items).into_iter().map(|(_, item)| item))
        }
        _ => Value::Map(members.into()),
    })
}

fn split(path: &str) -> (&str, &str) {
    path.split_once('.').unwrap_or((path, ""))
}

pub(super) fn encode(root: &str, namespace: &str, value: &Value) -> Vec<u8> {
    let mut xml = format!(r#"<{root} xmlns="{namespace}">"#);
    push_content(&mut xml, value);
    xml.extend(["</", root, ">"]);
    xml.into_bytes()
}

fn push_element(xml: &mut String, name: &str, value: &Value) {
    xml.extend(["<", name, ">"]);
    push_content(xml, value);
    xml.extend(["</", name, ">"]);
}

fn push_content(xml: &mut String, value: &Value) {
    match value {
        Value::Null => {}
        Value::Bool(value) => xml.push_str(&value.to_string()),
        Value::Number(number) => xml.push_str(&format!("{number:?}")),
        Value::Time(time) => {
            let time = OffsetDateTime::from_unix_timestamp(time.as_secs().cast_signed());
            xml.extend(time.ok().and_then(|time| time.format(&Rfc3339).ok()));
        }
        Value::Text(text) => text.chars().for_each(|character| match character {
            '&' => xml.push_str("&amp;"),
            '<' => xml.push_str("&lt;"),
            '>' => xml.push_str("&gt;"),
            '\t' | '\n' => xml.push(character),
            // XML has no way to write most of these.
            '\0'..' ' | '\u{fffe}' | '\u{ffff}' => xml.push(char::REPLACEMENT_CHARACTER),
            _ => xml.push(character),
        }),
        Value::List(items) => items.iter().for_each(|item| push_element(xml, "member", item)),
        Value::Map(members) => members.iter().for_each(|(name, value)| push_element(xml, name, value)),
    }
}
