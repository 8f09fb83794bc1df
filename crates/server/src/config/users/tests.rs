use super::*;

/// The reference page, which contains an example users file.
const PAGE: &str = include_str!("../../../../../docs/reference/access.md");

/// The credentials in the configuration.
fn own() -> Vec<Credential> {
    vec![Credential { access_key: "anabranch".to_owned(), secret_key: Secret::new("secret").expect("short") }]
}

pub(super) fn one_file(text: &str) -> Contents {
    Contents { files: vec![files::File { path: "users.toml".into(), text: text.to_owned() }], ..Contents::default() }
}

/// Polls a directory once.
fn directory(files: &[(&str, &str)]) -> Result<UsersAndRoles, String> {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    for (name, text) in files {
        std::fs::write(scratch.path().join(name), text).expect("written");
    }
    let polled = UsersFile::new(scratch.path(), &own()).poll().expect("the first look");
    polled.map_err(|error| error.to_string().replace(&format!("{}/", scratch.path().display()), ""))
}

#[test]
fn a_directory_with_secrets_in_files_equals_the_one_file_with_all_of_it() {
    let policy = r#"policies.p = '{"Statement": {"Effect": "Deny", "Action": "*", "Resource": "*"}}'"#;
    let user = |name: &str, secret: &str| {
        format!("[[users]]\nname = '{name}'\npolicies = ['p']\nkeys = [{{ access_key = '{name}', {secret} }}]\n")
    };
    let whole = format!("{policy}\n{}{}", user("a", "secret_key = 's'"), user("b", "secret_key = 't'"));
    let parts = directory(&[
        ("a.toml", &user("a", "secret_key_file = 'a.secret'")),
        ("a.secret", "\u{feff}s \r\n"),
        ("B.TOML", &format!("{policy}\n{}", user("b", "secret_key = 't'"))),
        (".a.toml", "["),
        ("README.md", "["),
    ]);
    let parts = parts.expect("valid");
    assert_eq!(parts.digest, users(&one_file(&whole), &own()).expect("valid").digest);
    assert_eq!(parts.users.iter().map(|user| user.keys[0].secret_key.expose()).collect::<Vec<_>>(), ["t", "s"]);
}

#[test]
fn an_error_in_a_directory_names_its_file_and_a_second_definition_names_both() {
    let first = "session_keys = ['kkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkk']\nroles = [{ name = 'r' }]\n\
                 users = [{ name = 'u', keys = [{ access_key = 'K', secret_key = 's' }] }]\n\
                 policies.p = '{\"Statement\": {\"Effect\": \"Deny\", \"Action\": \"*\", \"Resource\": \"*\"}}'";
    let with_key = |key: &str| format!("users = [{{ name = 'v', keys = [{{ {key} }}] }}]");
    for (second, message) in [
        ("users = [{ name = 'u' }]", "users.name: u is also defined in a.toml"),
        (&with_key("access_key = 'K', secret_key = 't'"), "users.keys: K is also defined in a.toml"),
        ("roles = [{ name = 'r' }]", "roles.name: r is also defined in a.toml"),
        ("policies.p = '{}'", "policies: p is also defined in a.toml"),
        ("session_keys = ['k']", "session_keys: the list is also defined in a.toml"),
        ("users = [{ name = 'v', policies = ['q'] }]", "users.policies: there is no policy"),
        ("policies.q = '{'", "policies: q: "),
        (&with_key("access_key = 'L'"), "users.keys: a key needs either"),
        (&with_key("access_key = 'L', secret_key_file = 'absent'"), "users.keys: cannot use absent: No such file"),
        (&with_key("access_key = 'L', secret_key_file = 'a.toml'"), "users.keys: cannot use a.toml: a secret is one"),
    ] {
        let error = directory(&[("a.toml", first), ("b.toml", &format!("\n{second}"))]).expect_err(second);
        assert!(error.starts_with(&format!("b.toml:2: {message}")), "{error}");
    }
}

#[test]
fn an_empty_directory_is_invalid_unless_the_configuration_has_credentials() {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    assert!(UsersFile::new(scratch.path(), &[]).poll().expect("the first look").is_err());
    assert!(directory(&[]).is_ok());
}

fn parse(text: &str) -> Result<Vec<User>, ConfigError> {
    users(&one_file(text), &own()).map(|file| file.users)
}

fn rejection(text: &str) -> String {
    parse(text).expect_err(text).to_string()
}

#[test]
fn the_example_has_users_of_every_kind() {
    let example = PAGE.split("```toml\n").nth(1).and_then(|rest| rest.split("```").next()).expect("an example");
    let users = parse(example).expect("the example");
    let kinds = users.iter().map(|user| (user.policies.is_some(), !user.keys.is_empty())).collect::<BTreeSet<_>>();
    assert_eq!(kinds, BTreeSet::from([(false, true), (true, true), (true, false)]));
    assert!(parse("").expect("no users").is_empty());
}

#[test]
fn example_secrets_and_a_misspelled_action_are_warnings() {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let path = scratch.path().join("users.toml");
    let node = NodeConfig::from_toml(Path::new("node.toml"), crate::config::EXAMPLE).expect("the example");
    let config = NodeConfig { users_file: Some(path.clone()), ..node };
    let example = PAGE.split("```toml\n").nth(1).and_then(|rest| rest.split("```").next()).expect("an example");
    std::fs::write(&path, example).expect("written");
    let warnings = users_file_warnings(&config).expect("valid");
    assert_eq!(warnings.iter().filter(|line| line.contains("example from the manual")).count(), 3);
    assert!(!warnings.concat().contains("replace-this"));
    let example = example.replace("replace-this", "9f2c");
    std::fs::write(&path, &example).expect("written");
    assert_eq!(users_file_warnings(&config).expect("valid"), Vec::<String>::new());
    std::fs::write(&path, example.replace("kinesis:Put*", "kinesys:Put*")).expect("written");
    let warnings = users_file_warnings(&config).expect("still valid");
    let expected = format!("{}: policy \"write-orders\": action \"kinesys:Put*\" matches nothing", path.display());
    assert!(matches!(&warnings[..], [only] if only.starts_with(&expected)), "{warnings:?}");
}

#[test]
fn only_an_operator_is_unrestricted() {
    for (setting, policies, is_implicit_operator) in [
        ("", Some(0), true),
        ("policies = []", Some(0), false),
        ("operator = false", Some(0), false),
        ("operator = true", None, false),
    ] {
        let user = parse(&format!("[[users]]\nname = 'a'\n{setting}")).expect("a user").remove(0);
        assert_eq!((user.policies.map(|own| own.len()), user.is_implicit_operator), (policies, is_implicit_operator));
    }
    let policy = r#"policies.p = '{"Statement": {"Effect": "Deny", "Action": "*", "Resource": "*"}}'"#;
    let both = format!("{policy}\n[[users]]\nname = 'a'\npolicies = ['p']\noperator = true");
    assert!(rejection(&both).starts_with("users.toml:5: users.operator: an operator has full access"));
}

#[test]
fn an_invalid_file_is_reported_with_line_and_key() {
    let taken = "users.toml:1: users.keys: access_key must be ";
    assert!(
        rejection("users = [{ name = \"a\", keys = [{ access_key = \"anabranch\", secret_key = \"x\" }] }]")
            .starts_with(taken)
    );
    let twice = "[[users]]\nname = \"a\"\n[[users]]\nname = \"a\"\n";
    assert!(rejection(twice).starts_with("users.toml:4: users.name: must be 1 to 255"), "{}", rejection(twice));
    let absent = "[[users]]\nname = \"a\"\npolicies = [\"b\"]\n";
    assert_eq!(rejection(absent), "users.toml:3: users.policies: there is no policy \"b\"");
    let policy =
        "[policies]\nb = '{\"Statement\": {\"Effect\": \"Permit\", \"Action\": \"*\", \"Resource\": \"*\"}}'\n";
    assert_eq!(rejection(policy), "users.toml:1: policies: b: Invalid effect: Permit");
    assert!(rejection("user = []").starts_with("users.toml:1: user: unknown field `user`"));
}

#[test]
fn keys_of_the_wrong_type_are_rejected_without_being_quoted() {
    let message = rejection("users = [{ name = \"a\", keys = [\"KEY:SECRET\"] }]");
    assert_eq!(message, "users.toml:1: users: invalid type: string, expected a table with access_key and secret_key");
}

#[test]
fn a_file_is_parsed_again_only_when_it_changes() {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let path = scratch.path().join("users.toml");
    let mut file = UsersFile::new(&path, &own());
    assert!(matches!(file.poll(), Some(Err(ConfigError::Unreadable { .. }))));
    assert!(file.poll().is_none(), "it is still not there");
    std::fs::write(&path, "users = [{ name = \"a\" }]").expect("written");
    assert!(file.poll().is_none(), "it may be partly written");
    assert_eq!(file.poll().expect("it is new").expect("a user").users.len(), 1);
    assert!(file.poll().is_none());
    std::fs::write(&path, "users = [").expect("written");
    assert!(file.poll().is_none() && file.poll().expect("it has changed").is_err() && file.poll().is_none());
}

#[test]
fn a_file_that_is_being_written_changes_nothing() {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let path = scratch.path().join("users.toml");
    let whole = "users = [{ name = \"a\", policies = [] }]";
    std::fs::write(&path, whole).expect("written");
    let mut file = UsersFile::new(&path, &own());
    assert!(file.poll().expect("the first look").is_ok());
    for part in ["", "users = []", whole] {
        std::fs::write(&path, part).expect("written");
        assert!(file.poll().is_none(), "{part}");
    }
    assert!(file.poll().is_none(), "it is as before");
}

#[test]
fn the_files_of_an_issuer_can_be_in_the_home_directory() {
    let text = "issuers = [{ issuer = 'a', audiences = ['b'], jwks_file = '~/keys.json' }]";
    let issuers = users(&one_file(text), &own()).expect("valid").directory.issuers;
    let path = std::env::home_dir().expect("a home directory").join("keys.json");
    assert!(format!("{issuers:?}").contains(&format!("{path:?}")), "{issuers:?}");
}

#[test]
fn the_example_of_roles_is_valid_and_each_mistake_names_its_key() {
    let (_, page) = PAGE.split_once("\n## Roles\n").expect("a section on roles");
    let example = page.split("```toml\n").nth(1).and_then(|rest| rest.split("```").next()).expect("an example");
    assert!(rejection(example).contains("session_keys: roles need"), "the placeholder must not be a usable key");
    let example = example.replace("REPLACE", &"k".repeat(32));
    assert_eq!(users(&one_file(&example), &own()).expect("the example").directory.roles.len(), 2);
    for (right, wrong, message) in [
        ("session_keys", "# session_keys", "session_keys: roles need"),
        ("jwks_url = \"https", "jwks_url = \"http", "issuers: jwks_url must be an https:// URL"),
        (":sub", ":aud", "roles.trust_policy: A statement admits every token"),
        ("[\"write-orders\"]", "[\"other\"]", "roles.policies: there is no policy"),
        ("operator = true", "operator = true\npolicies = [\"write-orders\"]", "roles.operator: "),
        ("\"on-call\"", "\"shop\"", "roles.name: "),
    ] {
        let error = rejection(&example.replace(right, wrong));
        assert!(error.contains(message), "{error}");
    }
}
