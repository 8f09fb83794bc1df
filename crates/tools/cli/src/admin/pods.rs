//! The pods of the Helm chart's StatefulSets, as the chart and DNS describe them.

use clap::Args;
use std::io;

/// An unscheduled pod has no DNS name, so one missing name says little about the next.
const ORDINALS_CHECKED: u32 = 16;
/// How glibc and musl report that a name has no address. The standard library has the resolver's errors only as text.
const NO_SUCH_NAME: [&str; 3] = ["Name or service not known", "No address associated", "Name does not resolve"];

#[derive(Debug, Clone, Default, Args)]
pub(super) struct Pods {
    /// Succeed without a reachable cluster if DNS reports that no pod to remove exists as PREFIX-N.DOMAIN.
    #[arg(long, env = "ANABRANCH_POD_DOMAIN", value_name = "DOMAIN")]
    pub pod_domain: Option<String>,
    /// Number of pods that are known to exist, with or without a name in --pod-domain.
    #[arg(long, env = "ANABRANCH_POD_COUNT", value_name = "COUNT")]
    pub pod_count: Option<u32>,
    /// URLs of the pods to keep, by ordinal. Restores those that an earlier run with this option decommissioned.
    #[arg(long, env = "ANABRANCH_POD_URLS", value_name = "URL", value_delimiter = ',')]
    pub pod_urls: Vec<String>,
    /// New pod templates. Waits until a rolling update of their pods would keep every quorum.
    #[arg(long, env = "ANABRANCH_POD_TEMPLATES", value_name = "PREFIX=HASH", value_delimiter = ',')]
    pod_templates: Vec<String>,
    /// Pod templates that are already installed, and so cause no rolling update.
    #[arg(long, env = "ANABRANCH_INSTALLED_TEMPLATES", value_name = "PREFIX=HASH", value_delimiter = ',')]
    installed_templates: Vec<String>,
}

/// The N of a name `prefix-N`.
pub(super) fn ordinal(name: &str, prefix: &str) -> Option<u32> {
    name.strip_prefix(prefix)?.strip_prefix('-')?.parse().ok()
}

impl Pods {
    /// The StatefulSets whose pods will be replaced.
    pub fn changed_sets(&self) -> Vec<&str> {
        let changed = self.pod_templates.iter().filter(|template| !self.installed_templates.contains(template));
        changed.filter_map(|template| template.split('=').next()).collect()
    }

    /// Checks that no pod has an ordinal of `keep` or more. The error is the reason why one may have.
    pub async fn check_all_stay<F: Future<Output = io::Result<()>>>(
        &self,
        prefix: &str,
        keep: u32,
        resolve: impl Fn(String) -> F,
    ) -> Result<(), String> {
        if let Some(count) = self.pod_count.filter(|count| *count > keep) {
            return Err(format!("only {keep} of {count} pods would stay"));
        }
        let domain = self.pod_domain.as_deref().ok_or("--pod-domain is not set")?;
        for ordinal in keep..keep.saturating_add(ORDINALS_CHECKED) {
            let host = format!("{prefix}-{ordinal}.{domain}");
            match resolve(host.clone()).await {
                Ok(()) => return Err(format!("the pod {host} exists")),
                Err(error) if NO_SUCH_NAME.iter().any(|text| error.to_string().contains(text)) => {}
                Err(error) => return Err(format!("the pod {host} may exist ({error})")),
            }
        }
        Ok(())
    }
}

pub(super) async fn resolve(host: String) -> io::Result<()> {
    tokio::net::lookup_host((host, 0_u16)).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Keeps three pods. Every name but `existing` fails to resolve with `failure`.
    async fn check(pod_count: Option<u32>, existing: &str, failure: &str) -> Result<(), String> {
        let pods = Pods { pod_domain: Some("ns".to_owned()), pod_count, ..Pods::default() };
        let lookup = |host: String| {
            std::future::ready(if host == existing { Ok(()) } else { Err(io::Error::other(failure.to_owned())) })
        };
        pods.check_all_stay("a", 3, lookup).await
    }

    #[tokio::test]
    async fn all_pods_stay_only_if_neither_the_count_nor_dns_shows_another() {
        let missing = NO_SUCH_NAME[0];
        assert_eq!(check(None, "", missing).await, Ok(()));
        assert_eq!(check(Some(3), "a-2.ns", missing).await, Ok(()));
        assert_eq!(check(Some(3), "a-4.ns", missing).await, Err("the pod a-4.ns exists".to_owned()));
        assert_eq!(check(Some(5), "", missing).await, Err("only 3 of 5 pods would stay".to_owned()));
    }

    #[tokio::test]
    async fn a_dns_failure_does_not_count_as_a_missing_pod() {
        assert!(check(Some(3), "", "Temporary failure in name resolution").await.is_err());
    }
}
