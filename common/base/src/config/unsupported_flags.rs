//! Migration hints for flags that have a different name or are not needed, mostly those of VictoriaTraces.

/// Flag names and their hints. A final `*` matches any ending. The first match wins.
const MIGRATION_HINTS: &[(&[&str], &str)] = &[
    (
        &["auth.adminTokenOptional"],
        "remove it, and send admin requests with vtctl or with the admin token",
    ),
    // The most similar names have another meaning.
    (&["retention.binPeriod"], "use --retention.trashPeriod"),
    (&["write.minCopies"], "use --write.minReplicas"),
    // Access
    (
        &[
            "httpAuth.*",
            "deleteAuthKey",
            "flagsAuthKey",
            "forceFlushAuthKey",
            "forceMergeAuthKey",
            "logNewStreamsAuthKey",
            "metricsAuthKey",
            "partitionManageAuthKey",
            "pprofAuthKey",
        ],
        "configure users with --auth.config",
    ),
    (
        &["mtls*"],
        "use --internal.tlsCAFile to require client certificates from nodes",
    ),
    (
        &[
            "storageNode.username*",
            "storageNode.password*",
            "storageNode.bearerToken*",
            "internalinsert.disable",
            "internalselect.disable",
        ],
        "nodes authenticate each other with --cluster.secretFile",
    ),
    (
        &["insert.disable"],
        "run only vtselect, or deny inserts with --auth.config",
    ),
    (
        &["select.disable"],
        "run only vtinsert, or deny queries with --auth.config",
    ),
    (
        &["delete.enable", "internaldelete.enable"],
        "remove it: `vtctl erase` deletes spans, and needs the admin token or the erase permission",
    ),
    (&["secret.flags"], "remove it: passwords and tokens are always hidden"),
    // Processes and HTTP
    (
        &["storageNode"],
        "run vtinsert or vtselect, which have this flag. Storage nodes find each other with --cluster.peers",
    ),
    (
        &["healthcheck"],
        "run `vtctl get /health`, as the health check of the image does",
    ),
    (&["enableTCP6"], "remove it: IPv6 is always enabled"),
    (
        &["http.header.disableServerHostname"],
        "remove it: responses do not name the host",
    ),
    (&["http.header.*"], "set this header in a reverse proxy"),
    (
        &["http.disableKeepAlive"],
        "remove it: --http.connTimeout makes clients reconnect",
    ),
    (
        &["http.disableResponseCompression"],
        "remove it: responses are compressed only for clients that send Accept-Encoding",
    ),
    (
        &["httpListenAddr.useProxyProtocol"],
        "turn off the PROXY protocol in the proxy, let it send X-Forwarded-For, and list it in --audit.trustedProxies",
    ),
    (
        &["vmalert.proxyURL"],
        "remove it, and send these requests to vmalert itself",
    ),
    // Logs and metrics
    (&["pushmetrics.*"], "scrape metrics from /metrics"),
    (
        &["metrics.exposeMetadata"],
        "remove it: /metrics always has TYPE and HELP lines",
    ),
    (&["loggerTimezone"], "remove it: log timestamps are always in UTC"),
    (
        &[
            "loggerDisableTimestamps",
            "loggerErrorsPerSecondLimit",
            "loggerJSONFields",
            "loggerMaxArgLen",
            "loggerOutput",
            "loggerWarnsPerSecondLimit",
        ],
        "remove it: logs go to standard error, and their only options are --loggerFormat and --loggerLevel",
    ),
    (
        &["logIngestedRows"],
        "remove it, and inspect spans with the Collector's debug exporter",
    ),
    (
        &["logNewStreams"],
        "remove it: `vtctl usage` shows which services and attributes take space",
    ),
    // Ingestion
    (&["defaultMsgValue"], "remove it: spans have no message field"),
    (
        &["maxBackfillAge"],
        "remove it: spans are accepted if they are within --retentionPeriod",
    ),
    (
        &["insert.maxFieldsPerLine"],
        "spans are limited by --insert.maxAttributesPerSpan",
    ),
    (
        &["insert.concurrency"],
        "writes to a storage node are limited by --insert.maxInflightBytesPerNode",
    ),
    (
        &["insert.drainTimeout"],
        "remove it: spans are stored before they are acknowledged; see --http.maxGracefulShutdownDuration",
    ),
    (
        &["internalinsert.maxRequestSize", "nativeinsert.maxRequestSize"],
        "requests are limited by --opentelemetry.traces.maxRequestSize",
    ),
    (
        &["insert.disableCompression", "select.disableCompression"],
        "remove it: compression between nodes needs no setting",
    ),
    (
        &["inmemoryDataFlushInterval"],
        "remove it: spans are written to the WAL immediately; see --storage.walSync",
    ),
    (
        &["insert.indexFlushInterval", "search.latencyOffset"],
        "remove it: spans are searchable immediately",
    ),
    // Storage
    (
        &["blockcache.*", "filestream.*", "fs.*", "internString*"],
        "remove it: it tunes a storage engine that vt does not use",
    ),
    (
        &["snapshotsMaxAge"],
        "remove it, and delete old snapshots with `vtctl snapshot delete`",
    ),
    // Queries
    (
        &["servicegraph.*"],
        "remove it: the service graph is computed from the stored spans",
    ),
    (&["defaultParallelReaders"], "use --storage.queryThreads"),
    (
        &["internalselect.maxConcurrentRequests"],
        "use --storage.maxConcurrentQueries on storage nodes",
    ),
    (
        &["search.traceSearchStep"],
        "remove it: traces are looked up in an index",
    ),
    (
        &["search.traceMaxDurationWindow"],
        "remove it: lookups always return the whole trace",
    ),
    (
        &[
            "search.fieldsLookbehind",
            "search.streamFieldsLookbehind",
            "search.traceServiceAndSpanNameLookbehind",
        ],
        "remove it: names are listed from all stored spans",
    ),
    (
        &[
            "search.maxTags",
            "search.traceMaxServiceNameList",
            "search.traceMaxSpanNameList",
        ],
        "remove it: lists of tags take the parameter limit, and span names are limited by --storage.maxNamesPerService",
    ),
    (
        &["search.maxQueryLen", "search.maxQueryTimeRange"],
        "queries are limited by --search.maxQueryDuration and --search.maxMemoryPerQuery",
    ),
];

/// Returns the hint for such a flag, or for its environment variable or configuration key.
pub(super) fn migration_hint(name: &str) -> Option<&'static str> {
    let name = name.to_lowercase().replace('_', ".");
    // An environment variable has a prefix.
    let names = [name.as_str(), name.split_once('.').map_or("", |(_, rest)| rest)];
    find_hint(|pattern| names.iter().any(|name| matches_pattern(&pattern.to_lowercase(), name)))
}

/// True if a variable without a prefix names such a flag. The case must match, because most of these variables belong
/// to other programs.
pub(super) fn is_unsupported_variable(name: &str) -> bool {
    let name = name.replace('_', ".");
    find_hint(|pattern| matches_pattern(pattern, &name)).is_some()
}

fn find_hint(is_match: impl Fn(&str) -> bool) -> Option<&'static str> {
    let found = MIGRATION_HINTS
        .iter()
        .find(|(patterns, _)| patterns.iter().any(|pattern| is_match(pattern)));
    found.map(|(_, hint)| *hint)
}

fn matches_pattern(pattern: &str, name: &str) -> bool {
    match pattern.strip_suffix('*') {
        Some(prefix) => name.starts_with(prefix),
        None => name == pattern,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::SERVER_FLAGS;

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
        assert_eq!(migration_hint("storageNodes"), None);
    }

    #[test]
    fn every_flag_of_victoriatraces_exists_or_has_a_hint() {
        let unexplained: Vec<&str> = include_str!("flags_of_victoriatraces.txt")
            .lines()
            .filter(|name| !SERVER_FLAGS.lines().any(|flag| flag == *name) && migration_hint(name).is_none())
            .collect();
        // The loader handles these itself.
        assert_eq!(unexplained, ["envflag.enable", "envflag.prefix", "version"]);
    }

    #[test]
    fn suggested_flags_exist() {
        let flags = include_str!("../../../../docs/reference/flags.md");
        for (patterns, hint) in MIGRATION_HINTS {
            let mentioned = hint.split("--").skip(1);
            for flag in mentioned.filter_map(|rest| rest.split([' ', ',', ';']).next()) {
                assert!(flags.contains(&format!("`--{flag}`")), "{patterns:?}: --{flag}");
            }
        }
    }
}
