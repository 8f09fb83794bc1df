//! The credentials that a platform supplies through the environment.

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};

/// The settings by which a platform supplies credentials. Each is read from its name in upper case. The variables of
/// static keys are not among them, because they hold the cluster's credentials.
const PLATFORM_SETTINGS: [AmazonS3ConfigKey; 7] = [
    AmazonS3ConfigKey::WebIdentityTokenFile,
    AmazonS3ConfigKey::RoleArn,
    AmazonS3ConfigKey::RoleSessionName,
    AmazonS3ConfigKey::StsEndpoint,
    AmazonS3ConfigKey::ContainerCredentialsRelativeUri,
    AmazonS3ConfigKey::ContainerCredentialsFullUri,
    AmazonS3ConfigKey::ContainerAuthorizationTokenFile,
];

/// `object_store` uses the first source that has all its variables.
const SOURCES: [(&str, &[&str]); 4] = [
    ("the web identity", &["AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ROLE_ARN"]),
    ("the ECS task's role", &["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"]),
    (
        "the container's credential service",
        &["AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"],
    ),
    ("the machine's role in the instance metadata", &[]),
];

pub(crate) fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

pub(crate) fn configure(mut builder: AmazonS3Builder) -> AmazonS3Builder {
    for key in PLATFORM_SETTINGS {
        if let Some(value) = variable(&key.as_ref().to_ascii_uppercase()) {
            builder = builder.with_config(key, value);
        }
    }
    match variable("AWS_EC2_METADATA_SERVICE_ENDPOINT") {
        Some(endpoint) => builder.with_metadata_endpoint(endpoint.trim_end_matches('/')),
        None => builder,
    }
}

pub(crate) fn warning(is_set: impl Fn(&str) -> bool) -> Option<String> {
    let used = SOURCES.iter().position(|(_, names)| names.iter().all(|name| is_set(name)))?;
    let (source, _) = SOURCES[used];
    SOURCES[..used].iter().find_map(|(_, names)| {
        let set = names.iter().find(|name| is_set(name))?;
        let missing = names.iter().find(|name| !is_set(name))?;
        Some(format!("{set} is set without {missing}, so the AWS credentials come from {source}. Set both or neither"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn warning_for(suffixes: &[&str]) -> Option<String> {
        warning(|name| suffixes.iter().any(|suffix| name.ends_with(suffix)))
    }

    #[test]
    fn half_of_a_source_names_the_other_half_and_the_source_in_use() {
        for (set, missing, source) in [
            (&["FULL_URI"][..], "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", "the machine's role"),
            (&["IDENTITY_TOKEN_FILE"], "AWS_ROLE_ARN", "the machine's role"),
            (&["ROLE_ARN", "RELATIVE_URI"], "AWS_WEB_IDENTITY_TOKEN_FILE", "the ECS task's role"),
            (&["TOKEN_FILE", "FULL_URI"], "AWS_ROLE_ARN", "the container's credential service"),
        ] {
            let warning = warning_for(set).unwrap();
            assert!(warning.contains(&format!("without {missing}")) && warning.contains(source), "{warning}");
        }
    }

    #[test]
    fn a_whole_source_gets_no_warning_whatever_follows_it() {
        for set in [&[][..], &["ROLE_ARN", "TOKEN_FILE"], &["RELATIVE_URI", "FULL_URI"]] {
            assert_eq!(warning_for(set), None, "{set:?}");
        }
    }
}
