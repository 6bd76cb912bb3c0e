//! Detects flags that have no effect without another flag. A user who sets only the first would assume that it works.

use super::{EffectiveFlags, FlagSource};

/// Groups of flags, each with its prerequisites, at least one of which must be set.
const FLAG_PREREQUISITES: [(&[&str], &[&str]); 10] = [
    (&["audit.trustedProxies"], &["audit.log"]),
    (&["tlsCertFile", "tlsKeyFile"], &["tls", "otlpGRPC.tls", "internal.tls"]),
    (&["tlsMinVersion", "tlsCipherSuites"], &["tls", "otlpGRPC.tls"]),
    (
        &[
            "otlpGRPC.tlsCertFile",
            "otlpGRPC.tlsKeyFile",
            "otlpGRPC.tlsMinVersion",
            "otlpGRPC.tlsCipherSuites",
        ],
        &["otlpGRPC.tls", "tls"],
    ),
    (
        &[
            "storageNode.tlsCAFile",
            "storageNode.tlsCertFile",
            "storageNode.tlsKeyFile",
            "storageNode.tlsServerName",
            "storageNode.tlsInsecureSkipVerify",
        ],
        &["storageNode.tls"],
    ),
    (
        &[
            "internal.tlsCertFile",
            "internal.tlsKeyFile",
            "internal.tlsServerName",
            "internal.tlsInsecureSkipVerify",
        ],
        &["internal.tls"],
    ),
    (
        &[
            "remoteWrite.config",
            "remoteWrite.interval",
            "remoteWrite.delay",
            "remoteWrite.queuePath",
            "remoteWrite.maxQueueBytes",
        ],
        &["remoteWrite.url"],
    ),
    (
        &[
            "notifier.bearerToken",
            "notifier.bearerTokenFile",
            "notifier.externalUrl",
            "notifier.headers",
            "notifier.tenants",
        ],
        &["notifier.url"],
    ),
    (
        &["sampling.strategiesFile"],
        &["sampling.listenAddr", "jaeger.grpcListenAddr"],
    ),
    (&["sampling.probabilitiesFile"], &["sampling.strategiesFile"]),
];

impl EffectiveFlags {
    /// Returns a warning for each flag that is set but has no effect, naming the missing flags.
    pub fn ineffective_flag_warnings(&self) -> Vec<String> {
        let is_on = |name: &str| {
            let flag = self.get(name);
            flag.is_some_and(|flag| !["", "false"].contains(&flag.value.as_str()))
        };
        let is_set = |name: &str| is_on(name) && self.get(name).is_some_and(|flag| flag.source != FlagSource::Default);
        let unmet = FLAG_PREREQUISITES
            .iter()
            .filter(|(_, prerequisites)| !prerequisites.iter().any(|prerequisite| is_on(prerequisite)));
        unmet
            .flat_map(|(flags, prerequisites)| flags.iter().map(move |flag| (*flag, *prerequisites)))
            .filter(|(flag, _)| is_set(flag))
            .map(|(flag, prerequisites)| {
                // Not every binary has every flag.
                let prerequisites = prerequisites
                    .iter()
                    .filter(|prerequisite| self.get(prerequisite).is_some());
                let prerequisites: Vec<String> =
                    prerequisites.map(|prerequisite| format!("--{prerequisite}")).collect();
                format!("--{flag} has no effect without {}", prerequisites.join(" or "))
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::EffectiveFlag;

    fn flags(set: &[(&str, &str)]) -> EffectiveFlags {
        let given = set.iter().map(|(name, value)| (*name, *value, FlagSource::CommandLine));
        let defaults = [("tls", "false"), ("tlsMinVersion", "TLS12"), ("remoteWrite.url", "")];
        let defaults = defaults
            .into_iter()
            .filter(|(name, _)| !set.iter().any(|(other, _)| other == name));
        let all = given.chain(defaults.map(|(name, value)| (name, value, FlagSource::Default)));
        EffectiveFlags::new(
            all.map(|(name, value, source)| EffectiveFlag {
                name: name.to_owned(),
                value: value.to_owned(),
                source,
            })
            .collect(),
        )
    }

    #[test]
    fn flags_with_missing_prerequisites_are_reported() {
        let files = [("tlsCertFile", "a"), ("tlsKeyFile", "b")];
        assert_eq!(
            flags(&files).ineffective_flag_warnings(),
            [
                "--tlsCertFile has no effect without --tls",
                "--tlsKeyFile has no effect without --tls"
            ]
        );
        assert!(
            flags(&[files[0], files[1], ("tls", "true")])
                .ineffective_flag_warnings()
                .is_empty()
        );
        assert!(flags(&[]).ineffective_flag_warnings().is_empty());
    }

    #[test]
    fn all_listed_flags_exist() {
        let documented = include_str!("../../../../docs/reference/flags.md");
        for name in FLAG_PREREQUISITES
            .iter()
            .flat_map(|(flags, prerequisites)| flags.iter().chain(*prerequisites))
        {
            assert!(documented.contains(&format!("`--{name}`")), "{name}");
        }
    }
}
