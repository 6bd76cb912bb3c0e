//! Flags of VictoriaTraces that are called otherwise here, or are not needed. Who brings them is told what to do.

/// The beginnings of flags' names, and what does the same. The first that fits counts.
const INSTEAD: [(&str, &str); 32] = [
    ("httpauth.", "users are set up by --auth.config"),
    ("metricsauthkey", "users are set up by --auth.config"),
    ("flagsauthkey", "users are set up by --auth.config"),
    ("pprofauthkey", "users are set up by --auth.config"),
    ("forceflushauthkey", "users are set up by --auth.config"),
    ("forcemergeauthkey", "users are set up by --auth.config"),
    ("partitionmanageauthkey", "users are set up by --auth.config"),
    ("deleteauthkey", "users are set up by --auth.config"),
    (
        "memory.allowed",
        "leave it out: memory is divided by what there is; --storage.pageCacheBytes sets the largest cache",
    ),
    ("mtls", "certificates of nodes are demanded by --internal.tlsCAFile"),
    ("storagenode.username", "nodes know each other by --cluster.secretFile"),
    ("storagenode.password", "nodes know each other by --cluster.secretFile"),
    (
        "storagenode.bearertoken",
        "nodes know each other by --cluster.secretFile",
    ),
    (
        "storagenode.passwordfile",
        "nodes know each other by --cluster.secretFile",
    ),
    (
        "servicegraph.",
        "leave it out: the service graph is made of the stored spans",
    ),
    (
        "inmemorydataflushinterval",
        "leave it out: spans are in the log at once, which --storage.walSync is about",
    ),
    ("insert.indexflushinterval", "leave it out: spans are found at once"),
    ("search.latencyoffset", "leave it out: spans are found at once"),
    ("search.tracesearchstep", "leave it out: traces are found by an index"),
    ("search.tracemaxdurationwindow", "leave it out: traces are found whole"),
    (
        "search.traceserviceandspannamelookbehind",
        "leave it out: names of all stored spans are known",
    ),
    (
        "search.streamfieldslookbehind",
        "leave it out: names of all stored spans are known",
    ),
    (
        "search.fieldslookbehind",
        "leave it out: names of all stored spans are known",
    ),
    (
        "search.maxquerytimerange",
        "queries are bounded by --search.maxQueryDuration and --search.maxMemoryPerQuery",
    ),
    (
        "insert.maxfieldsperline",
        "spans are bounded by --insert.maxAttributesPerSpan",
    ),
    ("insert.disablecompression", "leave it out"),
    ("select.disablecompression", "leave it out"),
    ("insert.disable", "run vtselect alone, or refuse it by --auth.config"),
    ("select.disable", "run vtinsert alone, or refuse it by --auth.config"),
    ("pushmetrics.", "metrics are read at /metrics"),
    ("loggertimezone", "leave it out: the log has times in UTC"),
    ("defaultmsgvalue", "leave it out: spans have no message"),
];

/// What does the same as a flag of VictoriaTraces, or as the variable or key of one.
pub(super) fn instead_of(name: &str) -> Option<&'static str> {
    let name = name.to_lowercase().replace('_', ".");
    // A variable has a prefix.
    let names = [name.as_str(), name.split_once('.').map_or("", |(_, rest)| rest)];
    let found = INSTEAD
        .iter()
        .find(|(other, _)| names.iter().any(|name| name.starts_with(other)));
    found.map(|(_, instead)| *instead)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_of_victoriatraces_are_known_in_all_their_forms() {
        for name in ["httpAuth.username", "VT_httpAuth_username", "metricsAuthKey"] {
            assert_eq!(instead_of(name), Some("users are set up by --auth.config"), "{name}");
        }
        assert_eq!(instead_of("storageDataPaht"), None);
    }

    #[test]
    fn what_is_to_be_used_instead_exists() {
        let flags = include_str!("../../../docs/reference/flags.md");
        for (other, instead) in INSTEAD {
            let named = instead.split("--").skip(1);
            for flag in named.filter_map(|rest| rest.split([' ', ',', ';']).next()) {
                assert!(flags.contains(&format!("`--{flag}`")), "{other}: --{flag}");
            }
        }
    }
}
