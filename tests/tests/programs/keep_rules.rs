//! Keep rules as an operator meets them, by `vtctl downsampling`: what a trial foretells is what thinning leaves, mistakes stop an order,
//! and an undo brings all back.

use crate::{flag, sha256};
use common::date::Date;
use common::ids::TraceId;
use common::span::weight::is_in_sample;
use common::time::{NANOS_PER_DAY, UnixNanos};
use opentelemetry_proto::tonic::common::v1::any_value::Value as Any;
use opentelemetry_proto::tonic::trace::v1::{Span, Status};
use prost::Message as _;
use serde_json::{Value, json};
use std::path::Path;
use std::time::{Duration, Instant};
use tempfile::TempDir;
use tests::cluster::Layout;
use tests::load::{attribute, mix, request_of};
use tests::process::{Client, Finished, Options, PATIENCE, Server};
use tests::vtctl::{vtctl, vtctl_json};

const JSON: &str = "application/json";
const RETENTION: &str = "--retentionPeriod=30d";
const TRACES: u64 = 1_500;
const SPANS: u64 = 4;
const RULES: &str = r#"
keep = [
  { name = "errors", traceql = "{ name = `order` } >> { status = error }" },
  { name = "gold", logsql = '"span_attr:user.tier":=gold' },
]
rest = { full = "2d", one_in = 3 }
"#;

fn id_of(trace: u64) -> TraceId {
    TraceId((u128::from(mix(1, trace)) << 64 | u128::from(trace)).to_be_bytes())
}

fn has_failed(trace: u64) -> bool {
    trace.is_multiple_of(10)
}

fn is_gold(trace: u64) -> bool {
    trace.is_multiple_of(25)
}

fn is_kept(trace: u64) -> bool {
    has_failed(trace) || is_gold(trace) || is_in_sample(&id_of(trace), 3)
}

/// Traces all over a day that is due. Those that have failed take most of the bytes, so that these do not go with the spans. And
/// spans share long names, which take their bytes however few spans are left.
fn request(day: u32) -> Vec<u8> {
    let span = |(trace, number): (u64, u64)| {
        let start = u64::from(day) * NANOS_PER_DAY + trace * (NANOS_PER_DAY / TRACES) + number * 5_000_000_000;
        let random = |part| format!("{:016x}", mix(trace * SPANS + number, part));
        let failed = number == SPANS - 1 && has_failed(trace);
        let text = (0..if failed { 60 } else { 3 }).map(random).collect();
        let tier = if number == 1 && is_gold(trace) { "gold" } else { "plain" };
        Span {
            trace_id: id_of(trace).0.into(),
            span_id: (number + 1).to_be_bytes().into(),
            parent_span_id: if number == 0 {
                Vec::new()
            } else {
                number.to_be_bytes().into()
            },
            name: match number {
                0 => "order".to_owned(),
                _ => (0..6).map(|part| format!("{:016x}", mix(trace % 401, part))).collect(),
            },
            start_time_unix_nano: start,
            end_time_unix_nano: start + 1_000,
            attributes: vec![
                attribute("text", Any::StringValue(text)),
                attribute("user.tier", Any::StringValue(tier.to_owned())),
            ],
            status: failed.then(|| Status {
                code: 2,
                ..Status::default()
            }),
            ..Span::default()
        }
    };
    let spans = (0..TRACES).flat_map(|trace| (0..SPANS).map(move |number| (trace, number)));
    request_of("shop", spans.map(span).collect()).encode_to_vec()
}

fn until<T>(what: &str, mut found: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + PATIENCE;
    loop {
        if let Some(found) = found() {
            return found;
        }
        assert!(Instant::now() < deadline, "waited in vain until {what}");
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// Stores a day, and gives its date.
fn fill(insert: &Client, stores: &[&Server]) -> String {
    let day = UnixNanos::now().day() - 5;
    // A new cluster would take the day of its newest span for today.
    let of_now = Span {
        trace_id: id_of(TRACES).0.into(),
        span_id: vec![1; 8],
        start_time_unix_nano: UnixNanos::now().0,
        ..Span::default()
    };
    let body = [request(day), request_of("shop", vec![of_now]).encode_to_vec()].concat();
    until("the spans are taken", || {
        (insert.try_post("/v1/traces", "application/x-protobuf", &body) == Some(200)).then_some(())
    });
    for store in stores {
        assert_eq!(store.post("/internal/force_flush", "text/plain", b"").0, 200);
    }
    Date(day).to_string()
}

struct Desk<'a> {
    select: &'a Server,
    addr: String,
    folder: &'a TempDir,
    /// The one that is due
    day: String,
}

impl<'a> Desk<'a> {
    fn new(select: &'a Server, folder: &'a TempDir, day: String) -> Self {
        let addr = select.http_addr().to_string();
        Self {
            select,
            addr,
            folder,
            day,
        }
    }

    fn file(&self, text: &str) -> String {
        let path = self.folder.path().join("keep.toml");
        std::fs::write(&path, text).unwrap();
        path.display().to_string()
    }

    fn run(&self, words: &[&str]) -> Finished {
        vtctl(&[&["downsampling", "--addr", &self.addr], words].concat(), &[])
    }

    fn json(&self, words: &[&str]) -> Value {
        vtctl_json(&[&["downsampling", "--addr", &self.addr], words].concat())
    }

    fn refused(&self, words: &[&str], said: &[&str]) {
        let done = self.run(words);
        let all = format!("{}{}", done.stdout, done.stderr);
        assert!(
            !done.status.success() && said.iter().all(|part| all.contains(part)),
            "{done:?}"
        );
    }

    /// The row of the day, once it is kept like that with so many spans.
    fn row(&self, kept: &str, spans: u64) -> Value {
        until(&format!("the day is {kept}"), || {
            let (_, overview) = (self.select.try_get("/select/retention")).filter(|(status, _)| *status == 200)?;
            let overview: Value = serde_json::from_str(&overview).unwrap();
            let row = overview["days"].as_array()?.iter().find(|row| row["day"] == self.day)?;
            (row["kept"] == kept && row["spans"] == spans).then(|| row.clone())
        })
    }
}

fn traces(holds: impl Fn(u64) -> bool) -> u64 {
    (0..TRACES).filter(|trace| holds(*trace)).count() as u64
}

/// Gives the bytes that it foretells.
fn try_rules(desk: &Desk<'_>) -> f64 {
    desk.row("whole", TRACES * SPANS);
    let trial = desk.json(&["try", &desk.file(RULES), "--day", &desk.day]);
    let outcome = &trial["outcome"];
    assert_eq!(trial["warnings"], json!([]));
    for (figures, traces) in [
        (&outcome["rules"][0], traces(has_failed)),
        (&outcome["rules"][1], traces(is_gold)),
        (
            &outcome["by_rules"],
            traces(|trace| has_failed(trace) || is_gold(trace)),
        ),
        (&outcome["kept"], traces(is_kept)),
        (&outcome["saved"], TRACES - traces(is_kept)),
    ] {
        assert_eq!(
            [&figures["traces"], &figures["spans"]],
            [traces, traces * SPANS],
            "{trial}"
        );
    }
    outcome["kept"]["bytes"].as_f64().unwrap()
}

fn set_and_undo(desk: &Desk<'_>) {
    let (file, day) = (desk.file(RULES), desk.day.as_str());
    desk.refused(
        &["set", &file, "--day", day],
        &[
            "rule errors",
            &format!("{day} is old enough"),
            "undone for 12h",
            "--yes",
        ],
    );
    assert_eq!(desk.json(&[])["rules"], Value::Null);
    // A cluster takes rules once its members have said what they understand.
    until("the rules are set", || {
        desk.run(&["set", &file, "--day", day, "--yes"])
            .status
            .success()
            .then_some(())
    });
    assert_eq!(desk.run(&["rules"]).stdout, RULES);
    let thinned = desk.row("thinned", traces(is_kept) * SPANS);
    assert!(
        thinned["undo_until"].is_u64() && thinned["spans_before"] == TRACES * SPANS,
        "{thinned}"
    );
    assert!(desk.run(&[]).stdout.contains("can be undone until"));

    let gone = id_of((0..TRACES).find(|trace| !is_kept(*trace)).unwrap());
    for path in ["jaeger/api/traces/", "tempo/api/traces/", "ui/missing?trace_id="] {
        let said = || desk.select.get(&format!("/select/{path}{gone}")).1;
        until("thinning is named", || {
            said()
                .contains(&format!("from {day} or earlier, downsampling"))
                .then_some(())
        });
    }
    desk.refused(&["try", &file, "--day", day], &["is empty, downsampled or"]);
    desk.refused(&["confirm", day], &["permanently deleted", "--yes"]);
    desk.refused(&["confirm", "all", "--yes"], &["invalid value"]);
    desk.refused(&["undo", "2020-01-01"], &["was not downsampled"]);
    desk.refused(&["off"], &[&format!("{day} is downsampled"), "undo all"]);
    desk.json(&["undo", "all"]);
    assert_eq!(desk.row("whole", TRACES * SPANS)["note"], "downsampling was undone");
}

/// Gives the row of the day.
fn thin_for_good(desk: &Desk<'_>, foretold: f64) -> Value {
    desk.json(&["redo", "all", "--yes"]);
    desk.row("thinned", traces(is_kept) * SPANS);
    desk.json(&["confirm", &desk.day, "--yes"]);
    until(&format!("the day takes {foretold} bytes, as was foretold"), || {
        let row = desk.row("thinned", traces(is_kept) * SPANS);
        let is_near = (foretold / row["disk_bytes"].as_f64()? - 1.0).abs() < 0.05;
        (is_near && row["undo_until"].is_null()).then_some(row)
    })
}

fn audited(log: &Path) -> Vec<Value> {
    let lines = std::fs::read_to_string(log).unwrap();
    let lines = lines.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let is_order = |line: &Value| line["event"]["action"].as_str().unwrap().starts_with("retention");
    lines
        .filter(|line| is_order(line) && line["event"]["outcome"] == "success")
        .collect()
}

#[test]
fn a_single_node_keeps_what_a_trial_has_said() {
    let folder = tempfile::tempdir().unwrap();
    let log = folder.path().join("audit.jsonl");
    let options = Options::default().flag(RETENTION).flag("--usage.gigabytePrice=2");
    let server = options.flag(flag("audit.log", &log)).start();
    let desk = Desk::new(&server, &folder, fill(&server, &[&server]));
    let foretold = try_rules(&desk);
    set_and_undo(&desk);
    let row = thin_for_good(&desk, foretold);
    let (cost, bytes) = (row["monthly_cost"].as_f64(), row["disk_bytes"].as_f64());
    assert!((cost.unwrap() / (bytes.unwrap() * 2e-9) - 1.0).abs() < 1e-6, "{row}");
    desk.refused(&["undo", &desk.day], &["the undo period is over"]);
    desk.refused(&["undo", "all"], &["nothing to undo"]);
    desk.json(&["off", "--yes"]);
    desk.refused(&["rules"], &["no retention rules are set"]);

    let lines = until("all orders are logged", || {
        Some(audited(&log)).filter(|lines| lines.len() >= 5)
    });
    let actions: Vec<&Value> = lines.iter().map(|line| &line["event"]["action"]).collect();
    assert_eq!(
        actions,
        [
            "retention-set",
            "retention-undo",
            "retention-redo",
            "retention-confirm",
            "retention-off"
        ]
    );
    assert_eq!(
        (&lines[0]["vt"]["rules_sha256"], &lines[3]["vt"]["day"]),
        (&json!(sha256(RULES)), &json!(desk.day))
    );
}

fn in_a_cluster(work: impl FnOnce(&Desk<'_>)) {
    let (mut layout, folder) = (Layout::default(), tempfile::tempdir().unwrap());
    layout.storage = 2;
    layout.storage_flags.push(RETENTION.to_owned());
    let secret = folder.path().join("secret");
    std::fs::write(&secret, "the secret of this cluster, long enough").unwrap();
    for flags in [
        &mut layout.storage_flags,
        &mut layout.insert_flags,
        &mut layout.select_flags,
    ] {
        flags.push(flag("cluster.secretFile", &secret));
    }
    let cluster = layout.start();
    cluster.wait_in_sync();
    let day = fill(&cluster.insert[0], &cluster.storage.iter().collect::<Vec<_>>());
    work(&Desk::new(&cluster.select[0], &folder, day));
}

#[test]
fn a_cluster_counts_each_span_of_a_trial_once() {
    in_a_cluster(|desk| assert!(try_rules(desk) > 0.0));
}

mod long {
    use super::{in_a_cluster, set_and_undo, thin_for_good, try_rules};

    #[test]
    fn a_cluster_keeps_what_a_trial_has_said() {
        in_a_cluster(|desk| {
            let foretold = try_rules(desk);
            set_and_undo(desk);
            thin_for_good(desk, foretold);
        });
    }
}

#[test]
fn mistakes_set_no_rules_and_a_large_day_is_estimated() {
    let folder = tempfile::tempdir().unwrap();
    let server = Options::default()
        .flag(RETENTION)
        .flag("--retention.trialSpans=2000")
        .start();
    let mut desk = Desk::new(&server, &folder, String::new());
    desk.refused(&["set", &desk.file(RULES), "--yes"], &["not tested on any data"]);
    desk.day = fill(&server, &[&server]);

    let outcome = desk.json(&["try", &desk.file(RULES), "--day", &desk.day])["outcome"].clone();
    assert!(
        outcome["spans_read"].as_u64().unwrap() < TRACES * SPANS / 2,
        "{outcome}"
    );
    let errors = outcome["rules"][0]["traces"].as_u64().unwrap();
    assert!(
        errors.abs_diff(traces(has_failed)) <= traces(has_failed) / 10,
        "{outcome}"
    );

    for (right, wrong, said) in [
        ("user.tier", "user.teir", "a similar attribute \"user.tier\""),
        (":=gold", ":=glod", "\"gold\" matches no trace"),
        (":=gold", ":in(gold, sliver)", "looks for \"sliver\""),
        ("`order`", "`order` || name = `odrer`", "looks for \"odrer\""),
        ("= 3", "= 0", "deletes every trace"),
        (">>", ">>>", "keep.toml: line 3: rule \"errors\""),
        (RULES, "", "keep.toml: the file is empty"),
    ] {
        let file = desk.file(&RULES.replace(right, wrong));
        desk.refused(&["set", &file, "--day", &desk.day, "--yes"], &[said]);
    }
    let body = json!({ "rules": RULES.replace("user.tier", "user.teir") }).to_string();
    let (status, said) = server.order("/select/retention/set", JSON, body.as_bytes());
    assert!(status == 409 && said.contains("user.teir"), "{status} {said}");
    assert_eq!(server.post("/select/retention/set", JSON, body.as_bytes()).0, 401);
    assert_eq!(
        server
            .order("/select/retention/set?dry_run=true", JSON, body.as_bytes())
            .0,
        400
    );
    assert_eq!(
        server.with_headers(&[("AccountID", "5")]).get("/select/retention").0,
        403
    );
    assert_eq!(desk.json(&[])["rules"], Value::Null);

    desk.json(&[
        "set",
        &desk.file(&RULES.replace("user.tier", "user.teir")),
        "--yes",
        "--force",
    ]);
    assert_eq!(desk.json(&[])["rules"]["names"], json!(["errors", "gold"]));
}
