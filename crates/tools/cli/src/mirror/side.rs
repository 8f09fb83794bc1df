//! The options that the source and the target each have.

use crate::args::variable;
use crate::profile::{Profile, aws_config::AwsProfile};
use anabranch_client::{ClientConfig, Credentials};
use anabranch_mirror::{Endpoint, EndpointConfig, KeyOrigin, Login, Stream};
use anyhow::ensure;
use clap::Args;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

/// clap cannot add a prefix to the options of a flattened struct.
macro_rules! side {
    ($name:ident, $side:literal, $heading:literal) => {
        #[derive(Debug, Args)]
        pub(crate) struct $name {
            /// URL of a Kinesis endpoint, or of several nodes separated by commas [default: the profile's
            /// anabranch_endpoint; export and import also read ANABRANCH_ENDPOINT and ANABRANCH_PROFILE].
            #[arg(id = $side, long = $side, value_name = "URL", value_delimiter = ',')]
            #[arg(help_heading = $heading)]
            urls: Vec<String>,
            /// Region [default: the one in an AWS host name, or else AWS_REGION].
            #[arg(id = concat!($side, "-region"), long = concat!($side, "-region"))]
            #[arg(value_name = "REGION", help_heading = $heading)]
            region: Option<String>,
            /// Profile in ~/.aws/credentials or ~/.aws/config [default: AWS_ACCESS_KEY_ID, or for AWS also AWS_PROFILE].
            #[arg(id = concat!($side, "-profile"), long = concat!($side, "-profile"))]
            #[arg(value_name = "NAME", help_heading = $heading)]
            profile: Option<String>,
            /// Role to assume with the other credentials.
            #[arg(id = concat!($side, "-role-arn"), long = concat!($side, "-role-arn"))]
            #[arg(value_name = "ARN", help_heading = $heading)]
            role_arn: Option<String>,
            /// External ID that the role's trust policy requires.
            #[arg(id = concat!($side, "-external-id"), long = concat!($side, "-external-id"))]
            #[arg(value_name = "ID", help_heading = $heading, requires = concat!($side, "-role-arn"))]
            external_id: Option<String>,
            /// Use the AWS role of the pod, task or instance. This may call the instance metadata address.
            #[arg(id = concat!($side, "-instance"), long = concat!($side, "-instance-credentials"))]
            #[arg(help_heading = $heading)]
            instance_credentials: bool,
            /// PEM file of certificate authorities to trust in addition to the system's [default: AWS_CA_BUNDLE].
            #[arg(id = concat!($side, "-ca-file"), long = concat!($side, "-ca-file"))]
            #[arg(value_name = "FILE", help_heading = $heading)]
            ca_file: Option<PathBuf>,
            /// Connect through the proxy in HTTPS_PROXY or HTTP_PROXY, except to the hosts in NO_PROXY.
            #[arg(id = concat!($side, "-use-proxy"), long = concat!($side, "-use-proxy"), help_heading = $heading)]
            uses_proxy: bool,
            #[arg(skip)]
            uses_variables: bool,
        }

        impl $name {
            /// For a command with only this side. Without a URL, it then connects as the data commands do.
            pub fn use_variables(&mut self) {
                self.uses_variables = self.urls.is_empty();
                if self.uses_variables {
                    self.urls.extend(variable("ANABRANCH_ENDPOINT"));
                    self.profile = self.profile.take().or_else(|| variable("ANABRANCH_PROFILE"));
                }
            }

            pub fn stream(self, name: &str, retry_time: Duration) -> anyhow::Result<Stream> {
                let flags = Profile { profile: self.profile, role_arn: self.role_arn, external_id: self.external_id };
                let site = flags.site()?;
                let urls = site.endpoint_unless(Some(&self.urls.join(",")))?.ok_or(NoEndpoint($side))?;
                let mut client = ClientConfig::from_env(urls.split(',').map(str::trim))?;
                client.tls_server_name.take_if(|_| !self.uses_variables);
                client.ca_file = self.ca_file.or(client.ca_file);

                let uses_proxy = self.uses_proxy;
                let mut config = EndpointConfig { side: $side, client, login: None, uses_proxy, retry_time };
                set_login(&mut config, flags, self.instance_credentials)?;
                site.apply(&mut config.client);
                if let Some(region) = self.region.or_else(|| config.aws_region()) {
                    config.client.region = region;
                }
                Ok(Stream::new(Endpoint::new(config)?, name.to_owned()))
            }
        }
    };
}

side!(SourceArgs, "source", "Source");
side!(TargetArgs, "target", "Target");

#[derive(Debug, thiserror::Error)]
#[error("the {0} has no endpoint: pass --{0} URL, or a --{0}-profile that has anabranch_endpoint")]
pub(crate) struct NoEndpoint(&'static str);

/// `AWS_PROFILE` and `[default]` usually belong to an AWS account, so no other endpoint gets their credentials.
fn implied_profile(config: &EndpointConfig, aws_profile: Option<String>) -> Option<String> {
    let is_needed = config.aws_region().is_some() && config.client.credentials.is_none();
    is_needed.then(|| aws_profile.unwrap_or_else(|| "default".to_owned()))
}

fn set_login(config: &mut EndpointConfig, mut flags: Profile, uses_instance: bool) -> anyhow::Result<()> {
    if flags.profile.is_none() && !uses_instance {
        flags.profile = implied_profile(config, variable("AWS_PROFILE"));
    }
    if let Some(name) = &flags.profile {
        let profile = AwsProfile::read(name)?;
        config.client.ca_file = config.client.ca_file.take().or(profile.ca_file);
        if let Some(region) = variable("AWS_REGION").or_else(|| variable("AWS_DEFAULT_REGION")).or(profile.region) {
            config.client.region = region;
        }
    }
    let side = config.side;
    let login = read_login(side, &flags, uses_instance)?;
    config.client.credentials = match &login.origin {
        KeyOrigin::Given(key) => login.assume_roles(key.clone()),
        _ => None,
    };
    let can_change = flags.profile.is_some() || uses_instance || variable("AWS_ACCESS_KEY_ID").is_none();
    if can_change || (flags.role().is_some() && variable("AWS_SESSION_TOKEN").is_none()) {
        config.login = Some(Rc::new(move || read_login(side, &flags, uses_instance)));
    }
    Ok(())
}

fn read_login(side: &str, flags: &Profile, uses_instance: bool) -> anyhow::Result<Login> {
    let mut login = match &flags.profile {
        Some(name) => AwsProfile::read(name)?.login,
        None if uses_instance => Login { origin: KeyOrigin::Instance, roles: Vec::new() },
        None => Login { origin: KeyOrigin::Given(Credentials::from_env()?), roles: Vec::new() },
    };
    if login.origin == KeyOrigin::Instance {
        ensure!(uses_instance, "the profile needs a metadata address; to allow it, add --{side}-instance-credentials");
    } else {
        ensure!(!uses_instance, "the profile has its own credentials; omit --{side}-instance-credentials");
    }
    login.roles.extend(flags.role());
    Ok(login)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_aws_without_other_credentials_gets_a_profile_that_no_flag_names() {
        let aws = "https://kinesis.eu-west-1.amazonaws.com";
        for (url, has_key, named, expected) in [
            (aws, false, Some("work"), Some("work")),
            (aws, false, None, Some("default")),
            (aws, true, Some("work"), None),
            ("http://127.0.0.1:4567", false, Some("work"), None),
        ] {
            let mut client = ClientConfig::new([url]);
            client.credentials = has_key.then(|| Credentials::new("id", "secret"));
            let config =
                EndpointConfig { side: "source", client, login: None, uses_proxy: false, retry_time: Duration::ZERO };
            assert_eq!(implied_profile(&config, named.map(str::to_owned)).as_deref(), expected);
        }
    }
}
