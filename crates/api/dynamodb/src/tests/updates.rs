use super::*;

fn update(expression: &str, returned: &str) -> Result<Json, Error> {
    let request = json!({"UpdateExpression": expression, "ReturnValues": returned});
    Ok(Fixture::new().on_item("UpdateItem", request)?["Attributes"].take())
}

#[test]
fn updates_read_the_item_as_it_was() {
    let n = |number: i32| json!({"N": number.to_string()});
    let cases = [
        ("SET n = n + :1, o = n - :10", json!({"n": n(3), "o": n(-8)})),
        ("set n = s, s = n", json!({"n": {"S": "abc"}, "s": n(2)})),
        ("SET n = if_not_exists(n, :10), o = (if_not_exists(o, :10) + :1)", json!({"o": n(11)})),
        ("SET o = list_append(:list, if_not_exists(o, :list))", json!({"o": {"L": [n(9), n(9)]}})),
        ("SET l[9] = :10, l[5] = :2, l[1] = :1", json!({"l": {"L": [n(1), n(1), n(3), n(2), n(10)]}})),
        ("REMOVE l[0], l[1], l[3] SET l[2] = :10, l[4] = :1", json!({"l": {"L": [n(10), n(1)]}})),
        ("REMOVE m.y, m.gone, #dot, gone SET m.w = :2", json!({"m": {"M": {"w": n(2), "x": n(1)}}, "a.b": null})),
        ("ADD n :3, o :3, ss :ac", json!({"n": n(5), "o": n(3), "ss": {"SS": ["a", "b", "c"]}})),
        ("DELETE ss :ac, gone :ac", json!({"ss": {"SS": ["b"]}})),
        ("DELETE ss :ba", json!({"ss": null})),
    ];
    for (expression, changed) in cases {
        let mut expected = item().as_object().unwrap().clone();
        expected.extend(changed.as_object().unwrap().clone());
        expected.retain(|_, value| !value.is_null());
        assert_eq!(update(expression, "ALL_NEW").unwrap(), Json::Object(expected), "{expression}");
    }
}

#[test]
fn updated_values_are_only_the_updated_paths() {
    let returned = |kind| update("SET m.x = :2, o = :3 REMOVE l[1]", kind).unwrap();
    assert_eq!(returned("UPDATED_OLD"), json!({"m": {"M": {"x": {"N": "1"}}}, "l": {"L": [{"S": "a"}]}}));
    assert_eq!(returned("UPDATED_NEW"), json!({"m": {"M": {"x": {"N": "2"}}}, "o": {"N": "3"}}));
    assert_eq!(returned("ALL_OLD"), item());
    assert_eq!(returned("NONE"), Json::Null);
    assert_eq!(update("SET o = :1", "UPDATED_OLD").unwrap(), Json::Null);
}

#[test]
fn an_invalid_update_is_rejected_with_its_cause() {
    let cases = [
        ("n = :1", "Invalid UpdateExpression: Syntax error"),
        ("SET n = n + :1 + :1", "token: \"+\""),
        ("SET n = :1,", "<EOF>"),
        ("ADD n n", "token: \"n\""),
        ("SET n = :1 SET o = :1", "\"SET\" section can only be used once"),
        ("SET n = size(s)", "function: size"),
        ("SET m.x = :1, n = :1 REMOVE m", "overlap with each other"),
        ("SET m.x = :1, m[0] = :1", "conflict with each other"),
        ("SET n = n + :a", "operator or function: +, operand type: S"),
        ("SET l = list_append(l, :1)", "operator or function: list_append"),
        ("ADD l :list", "operator or function: ADD"),
        ("DELETE n :1", "operator or function: DELETE"),
        ("SET k = :a", "part of the key"),
        ("SET n = gone + :1", "does not exist in the item"),
        ("SET n = s + :1", "incorrect data type"),
        ("ADD ns :ac", "incorrect data type"),
        ("SET gone.x = :1", "invalid for update"),
        ("REMOVE s[0]", "invalid for update"),
    ];
    for (expression, cause) in cases {
        assert_invalid(update(expression, "NONE"), cause);
    }
}

#[test]
fn an_item_cannot_grow_past_its_limits_in_steps() {
    let mut fixture = Fixture::new();
    let mut repeat = |expression| {
        (0..40).try_for_each(|_| fixture.on_item("UpdateItem", json!({"UpdateExpression": expression})).map(drop))
    };
    assert_invalid(repeat("SET m.x = m"), "Nesting Levels");
    assert_invalid(repeat("SET l = list_append(l, list_append(l, list_append(l, l)))"), "maximum allowed size");
}

#[test]
fn a_missing_item_is_created_unless_the_update_only_removes() {
    for (updates, created) in [(json!({}), true), (json!({"a": {"Action": "DELETE"}}), false)] {
        let (mut fixture, key) = (Fixture::new(), json!({"k": {"S": "new"}}));
        fixture.call("UpdateItem", json!({"Key": key, "AttributeUpdates": updates})).unwrap();
        assert_eq!(fixture.call("GetItem", json!({"Key": key})).unwrap().get("Item"), created.then_some(&key));
    }
}

#[test]
fn a_projection_keeps_the_structure_around_its_paths() {
    let project = |expression| Fixture::new().on_item("GetItem", json!({"ProjectionExpression": expression}));
    let expected =
        json!({"l": {"L": [{"N": "1"}, {"N": "3"}]}, "m": {"M": {"y": item()["m"]["M"]["y"]}}, "a.b": {"N": "1"}});
    assert_eq!(project("l[2], l[0], l[7], m.y[0].z, m.gone, #dot, s.x").unwrap(), json!({"Item": expected}));
    assert_eq!(project("m.gone").unwrap(), json!({"Item": {}}));
    assert_invalid(project("m, n, m.x"), "path one: [m], path two: [m, x]");
}
