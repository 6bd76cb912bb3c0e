//! Migration hints for flags that have a different name or are not needed, mostly those of VictoriaTraces.

/// Flag name prefixes and their hints. The first match wins.
const MIGRATION_HINTS: [(&str, &str); 34] = [
    (
        "auth.admintokenoptional",
        "remove it, and send admin requests with vtctl or with the admin token",
    ),
    // The most similar names have another meaning.
    ("retention.binperiod", "use --retention.trashPeriod"),
    ("write.mincopies", "use --write.minReplicas"),
    ("httpauth.", "configure users with --auth.config"),
    ("metricsauthkey", "configure users with --auth.config"),
    ("flagsauthkey", "configure users with --auth.config"),
    ("pprofauthkey", "configure users with --auth.config"),
    ("forceflushauthkey", "configure users with --auth.config"),
    ("forcemergeauthkey", "configure users with --auth.config"),
    ("partitionmanageauthkey", "configure users with --auth.config"),
    ("deleteauthkey", "configure users with --auth.config"),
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

/// Returns the hint for such a flag, or for its environment variable or configuration key.
pub(super) fn migration_hint(name: &str) -> Option<&'static str> {
    let name = name.to_lowercase().replace('_', ".");
    // An environment variable has a prefix.
    let names = [name.as_str(), name.split_once('.').map_or("", |(_, rest)| rest)];
    let found = MIGRATION_HINTS
        .iter()
        .find(|(prefix, _)| names.iter().any(|name| name.starts_with(prefix)));
    found.map(|(_, hint)| *hint)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn victoriatraces_flags_are_recognized_in_all_spellings() {
        for name in ["httpAuth.username", "VT_httpAuth_username", "metricsAuthKey"] {
            assert_eq!(
                migration_hint(name),
                Some("configure users with --auth.config"),
                "{name}"
            );
        }
        assert_eq!(migration_hint("storageDataPaht"), None);
    }

    #[test]
    fn suggested_flags_exist() {
        let flags = include_str!("../../../../docs/reference/flags.md");
        for (prefix, hint) in MIGRATION_HINTS {
            let mentioned = hint.split("--").skip(1);
            for flag in mentioned.filter_map(|rest| rest.split([' ', ',', ';']).next()) {
                assert!(flags.contains(&format!("`--{flag}`")), "{prefix}: --{flag}");
            }
        }
    }
}
