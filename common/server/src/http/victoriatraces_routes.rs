//! What replaces the routes of VictoriaTraces that a node does not have. Its administration scripts get this advice with
//! their rejection.

use crate::access::is_below;

/// Base paths and their advice. The first match wins.
const REPLACEMENTS: &[(&[&str], &str)] = &[
    (&["/delete", "/internal/delete"], "Delete spans with `vtctl erase`"),
    (
        &["/internal/partition/snapshot"],
        "Use `vtctl snapshot`, or `vtctl backup` for backups in object storage",
    ),
    (
        &["/internal/partition/list"],
        "`vtctl usage --step 1d` shows the size of each day",
    ),
    (
        &["/internal/partition"],
        "Partitions are not attached or detached. Move days with `vtctl export` and `vtctl import`, or restore a backup",
    ),
    (
        &["/internal/force_flush", "/internal/force_merge"],
        "Send this request to the --httpListenAddr of each vtstorage, or of vtsingle. Queries do not need it: acknowledged spans \
         are searchable immediately",
    ),
    (
        &["/internal/log_new_streams"],
        "`vtctl usage` shows which services and attributes take space",
    ),
    (
        &["/insert/native", "/insert/multitenant/native", "/internal/insert"],
        "The native protocol of VictoriaTraces is not supported. Replace its vtagent with an OpenTelemetry Collector, and send \
         OTLP to /v1/traces of a vtinsert or vtsingle",
    ),
    (
        &["/internal/select"],
        "A select node of VictoriaTraces cannot read from vt. Use vt's vtselect, and /select/logsql for queries",
    ),
    (&["/insert/ready"], "Use /-/ready, which every node has"),
    (
        &["/select/vmalert"],
        "Send this request to vmalert itself: vt is no proxy for it",
    ),
    (
        &["/debug/pprof"],
        "vt has no Go profiles. See /metrics and `vtctl queries`, or use a profiler such as perf",
    ),
];

/// Returns the advice for a path without a route, if VictoriaTraces has that path.
pub(super) fn replacement(path: &str) -> Option<&'static str> {
    let found = REPLACEMENTS
        .iter()
        .find(|(bases, _)| bases.iter().any(|base| is_below(path, base)));
    found.map(|(_, advice)| *advice)
}
