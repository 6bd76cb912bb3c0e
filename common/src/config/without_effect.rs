//! Flags that only matter together with another one. Who sets one alone thinks that it works.

use super::{EffectiveFlags, Source};

/// Flags, and others of which one has to be set for them to matter.
const NEEDS: [(&[&str], &[&str]); 9] = [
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
        &["sampling.strategiesFile"],
        &["sampling.listenAddr", "jaeger.grpcListenAddr"],
    ),
    (&["sampling.probabilitiesFile"], &["sampling.strategiesFile"]),
];

impl EffectiveFlags {
    /// The flags that somebody has set and that change nothing, each with what is missing.
    pub fn without_effect(&self) -> Vec<String> {
        let is_on = |name: &str| {
            let flag = self.get(name);
            flag.is_some_and(|flag| !["", "false"].contains(&flag.value.as_str()))
        };
        let is_set = |name: &str| is_on(name) && self.get(name).is_some_and(|flag| flag.source != Source::Default);
        let alone = NEEDS.iter().filter(|(_, needs)| !needs.iter().any(|need| is_on(need)));
        alone
            .flat_map(|(flags, needs)| flags.iter().map(move |flag| (*flag, *needs)))
            .filter(|(flag, _)| is_set(flag))
            .map(|(flag, needs)| {
                // Programs have different flags.
                let needs = needs.iter().filter(|need| self.get(need).is_some());
                let needs: Vec<String> = needs.map(|need| format!("--{need}")).collect();
                format!("--{flag} has no effect without {}", needs.join(" or "))
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::super::EffectiveFlag;
    use super::*;

    fn flags(set: &[(&str, &str)]) -> EffectiveFlags {
        let given = set.iter().map(|(name, value)| (*name, *value, Source::CommandLine));
        let defaults = [("tls", "false"), ("tlsMinVersion", "TLS12"), ("remoteWrite.url", "")];
        let defaults = defaults
            .into_iter()
            .filter(|(name, _)| !set.iter().any(|(other, _)| other == name));
        let all = given.chain(defaults.map(|(name, value)| (name, value, Source::Default)));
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
    fn flags_that_need_another_one_are_named() {
        let files = [("tlsCertFile", "a"), ("tlsKeyFile", "b")];
        assert_eq!(
            flags(&files).without_effect(),
            [
                "--tlsCertFile has no effect without --tls",
                "--tlsKeyFile has no effect without --tls"
            ]
        );
        assert!(
            flags(&[files[0], files[1], ("tls", "true")])
                .without_effect()
                .is_empty()
        );
        assert!(flags(&[]).without_effect().is_empty());
    }

    #[test]
    fn all_of_them_exist() {
        let documented = include_str!("../../../docs/reference/flags.md");
        for name in NEEDS.iter().flat_map(|(flags, needs)| flags.iter().chain(*needs)) {
            assert!(documented.contains(&format!("`--{name}`")), "{name}");
        }
    }
}
