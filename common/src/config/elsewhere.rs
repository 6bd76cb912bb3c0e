//! Flags of VictoriaTraces that are called otherwise here, or are not needed. Who brings them is told what to do.

/// The beginnings of flags' names, and what does the same. The first that fits counts.
const INSTEAD: [(&str, &str); 32] = [
    ("httpauth.", "configure users with --auth.config"),
    ("metricsauthkey", "configure users with --auth.config"),
    ("flagsauthkey", "configure users with --auth.config"),
    ("pprofauthkey", "configure users with --auth.config"),
    ("forceflushauthkey", "configure users with --auth.config"),
    ("forcemergeauthkey", "configure users with --auth.config"),
    ("partitionmanageauthkey", "configure users with --auth.config"),
    ("deleteauthkey", "configure users with --auth.config"),
    (
        "memory.allowed",
        "remove it: memory limits are derived from the available memory; --storage.pageCacheBytes sets the largest cache",
    ),
    (
        "mtls",
        "use --internal.tlsCAFile to require client certificates from nodes",
    ),
    (
        "storagenode.username",
        "nodes authenticate each other with --cluster.secretFile",
    ),
    (
        "storagenode.password",
        "nodes authenticate each other with --cluster.secretFile",
    ),
    (
        "storagenode.bearertoken",
        "nodes authenticate each other with --cluster.secretFile",
    ),
    (
        "storagenode.passwordfile",
        "nodes authenticate each other with --cluster.secretFile",
    ),
    (
        "servicegraph.",
        "remove it: the service graph is computed from the stored spans",
    ),
    (
        "inmemorydataflushinterval",
        "remove it: spans are written to the WAL immediately; see --storage.walSync",
    ),
    (
        "insert.indexflushinterval",
        "remove it: spans are searchable immediately",
    ),
    ("search.latencyoffset", "remove it: spans are searchable immediately"),
    ("search.tracesearchstep", "remove it: traces are looked up in an index"),
    (
        "search.tracemaxdurationwindow",
        "remove it: lookups always return the whole trace",
    ),
    (
        "search.traceserviceandspannamelookbehind",
        "remove it: names are listed from all stored spans",
    ),
    (
        "search.streamfieldslookbehind",
        "remove it: names are listed from all stored spans",
    ),
    (
        "search.fieldslookbehind",
        "remove it: names are listed from all stored spans",
    ),
    (
        "search.maxquerytimerange",
        "queries are limited by --search.maxQueryDuration and --search.maxMemoryPerQuery",
    ),
    (
        "insert.maxfieldsperline",
        "spans are limited by --insert.maxAttributesPerSpan",
    ),
    ("insert.disablecompression", "remove it"),
    ("select.disablecompression", "remove it"),
    (
        "insert.disable",
        "run only vtselect, or deny inserts with --auth.config",
    ),
    (
        "select.disable",
        "run only vtinsert, or deny queries with --auth.config",
    ),
    ("pushmetrics.", "scrape metrics from /metrics"),
    ("loggertimezone", "remove it: log timestamps are always in UTC"),
    ("defaultmsgvalue", "remove it: spans have no message field"),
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
            assert_eq!(instead_of(name), Some("configure users with --auth.config"), "{name}");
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
