//! Compares today's documents with released ones.

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

pub fn rewritten<T: Serialize + DeserializeOwned>(released: &Value) -> Value {
    let parsed: T = serde_json::from_value(released.clone()).expect("a released document parses");
    serde_json::to_value(parsed).expect("a document serializes")
}

/// `current` may have more fields, at any depth.
fn assert_keeps(current: &Value, released: &Value, path: &str) {
    match (current, released) {
        (Value::Object(current), Value::Object(released)) => {
            for (name, value) in released {
                let kept = current.get(name).unwrap_or_else(|| panic!("{path}.{name} is missing"));
                assert_keeps(kept, value, &format!("{path}.{name}"));
            }
        }
        (Value::Array(current), Value::Array(released)) if current.len() == released.len() => {
            for (kept, value) in current.iter().zip(released) {
                assert_keeps(kept, value, &format!("{path}[]"));
            }
        }
        _ => assert_eq!(current, released, "{path}"),
    }
}

/// The response also parses with a field that a later version adds.
pub fn assert_response<T: Serialize + DeserializeOwned>(released: &Value) {
    assert_keeps(&rewritten::<T>(released), released, "");
    let mut later = released.clone();
    later["added_later"] = json!(1);
    assert_keeps(&rewritten::<T>(&later), released, "");
}
