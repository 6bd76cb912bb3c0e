//! Random selections of spans, with their meaning and their form in each language.

use super::traces::{SECOND, SERVICES, end};
use crate::languages::spans::NOW;
use common_model::span::{Span, StatusCode};
use tests::contract_suite::Random;

pub const IS_ROOT: &str = "nestedSetParent < 0";

type UrlParam = (&'static str, &'static str);

/// A condition on a span. A language that cannot express it has `None`.
pub struct Condition {
    pub traceql: &'static str,
    logsql: Option<&'static str>,
    promql: Option<&'static str>,
    jaeger: Option<UrlParam>,
    zipkin: Option<UrlParam>,
    /// Takes a span and its trace.
    matches: fn(&Span, &[&Span]) -> bool,
}

static CONDITIONS: [Condition; 8] = [
    Condition {
        traceql: "status = error",
        logsql: Some("status_code:=2"),
        promql: Some(r#"status_code="STATUS_CODE_ERROR""#),
        jaeger: Some(("tag", "error:true")),
        zipkin: Some(("annotationQuery", "error")),
        matches: |span, _| span.status_code == StatusCode::ERROR,
    },
    Condition {
        traceql: r#"name = "job""#,
        logsql: Some("name:=job"),
        promql: Some(r#"span_name="job""#),
        jaeger: Some(("operation", "job")),
        zipkin: Some(("spanName", "job")),
        matches: |span, _| &*span.name == "job",
    },
    Condition {
        traceql: "duration >= 1s",
        logsql: Some("duration:>=1s"),
        promql: None,
        jaeger: Some(("minDuration", "1s")),
        zipkin: Some(("minDuration", "1000000")),
        matches: |span, _| end(span) - span.start.0 >= SECOND,
    },
    Condition {
        traceql: "duration <= 1ms",
        logsql: Some("duration:<=1ms"),
        promql: None,
        jaeger: Some(("maxDuration", "1ms")),
        zipkin: Some(("maxDuration", "1000")),
        matches: |span, _| end(span) == span.start.0,
    },
    Condition {
        traceql: r#"span.header = "red""#,
        logsql: Some(r#""span_attr:header":json_array_contains_any(red)"#),
        promql: Some(r#"header=~'.*"red".*'"#),
        jaeger: Some(("tag", "header:red")),
        zipkin: Some(("annotationQuery", "header=red")),
        matches: |span, _| span.attributes[0].value.to_text().contains(r#""red""#),
    },
    Condition {
        traceql: IS_ROOT,
        logsql: Some(r#"parent_span_id:"""#),
        promql: None,
        jaeger: None,
        zipkin: None,
        matches: |span, _| span.parent_span_id.is_none(),
    },
    Condition {
        traceql: r#"rootName = "request""#,
        logsql: None,
        promql: None,
        jaeger: None,
        zipkin: None,
        matches: |_, trace| trace.iter().any(|span| span.parent_span_id.is_none()),
    },
    Condition {
        traceql: "traceDuration > 30m",
        logsql: None,
        promql: None,
        jaeger: None,
        zipkin: None,
        matches: |_, trace| {
            let first = trace.iter().map(|span| span.start.0).min().unwrap_or_default();
            trace.iter().any(|span| end(span) - first > 1_800 * SECOND)
        },
    },
];

#[derive(Clone)]
pub struct SpanSelection {
    service: &'static str,
    pub conditions: Vec<&'static Condition>,
    /// In seconds
    pub start: u64,
    /// In seconds
    pub end: u64,
}

impl SpanSelection {
    pub fn random(random: &mut Random) -> Self {
        let mut conditions: Vec<&Condition> = CONDITIONS.iter().filter(|_| random.chance(17)).collect();
        // Jaeger rejects a maximum below the minimum.
        conditions.dedup_by_key(|condition| condition.traceql.split(' ').next());
        let end = NOW - 60 * random.below(30);
        let service = *random.pick(&SERVICES);
        Self {
            service,
            conditions,
            start: end - random.pick(&[300, 900, 3_600]),
            end,
        }
    }

    /// Returns the matching spans that overlap the time range.
    pub fn overlapping<'s>(&self, spans: &'s [Span]) -> Vec<&'s Span> {
        let overlaps = |span: &&Span| span.start.0 < self.end * SECOND && end(span) > self.start * SECOND;
        let matches = |span: &&Span| {
            let trace: Vec<&Span> = spans.iter().filter(|other| other.trace_id == span.trace_id).collect();
            span.service_name() == self.service
                && self
                    .conditions
                    .iter()
                    .all(|condition| (condition.matches)(span, &trace))
        };
        spans.iter().filter(overlaps).filter(matches).collect()
    }

    pub fn traceql(&self) -> String {
        let conditions = self
            .conditions
            .iter()
            .map(|condition| format!(" && {}", condition.traceql));
        format!(
            "{{ resource.service.name = {:?}{} }}",
            self.service,
            String::from_iter(conditions)
        )
    }

    pub fn logsql(&self) -> Option<String> {
        let filters = self.translate(|condition| condition.logsql)?.join(" ");
        Some(format!(r#""resource_attr:service.name":={} {filters}"#, self.service))
    }

    pub fn promql(&self) -> Option<String> {
        let matchers = self.translate(|condition| condition.promql)?.join(",");
        Some(format!(
            "{{service={:?},{matchers}}}[{}s]",
            self.service,
            self.end - self.start
        ))
    }

    pub fn jaeger(&self) -> Option<Vec<UrlParam>> {
        let mut params = self.translate(|condition| condition.jaeger)?;
        params.push(("service", self.service));
        Some(params)
    }

    pub fn zipkin(&self) -> Option<Vec<(&'static str, String)>> {
        let mut params = vec![("serviceName", self.service.to_owned())];
        for (name, value) in self.translate(|condition| condition.zipkin)? {
            match params.iter_mut().find(|(other, _)| *other == name) {
                Some((_, terms)) => *terms = format!("{terms} and {value}"),
                None => params.push((name, value.to_owned())),
            }
        }
        Some(params)
    }

    fn translate<T>(&self, form: fn(&Condition) -> Option<T>) -> Option<Vec<T>> {
        self.conditions.iter().copied().map(form).collect()
    }
}
