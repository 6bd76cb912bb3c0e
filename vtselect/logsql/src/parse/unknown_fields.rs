//! Detects field names in pipes that no span has, such as `service` in `stats by (service)`. Such a name would silently
//! put all rows into one group, or yield no number.

use super::cursor::{CursorMark, LogsqlCursor};
use super::typo::{TypoDiagnostic, TypoSeverity};
use crate::ast::pipes::MathExpr;
use crate::ast::{FieldPattern, Pipe};
use crate::exec::stats::build_function;
use crate::fields::{LogsqlField, suggest_field, unknown_computed_field_error};
use crate::quote::MaybeQuoted;

/// Tracks which fields the input rows of a pipe are known to have.
pub(super) struct KnownRowFields {
    /// True while the rows have only the span fields and `added_fields`.
    are_known: bool,
    /// Fields that earlier pipes have added.
    added_fields: Vec<String>,
}

impl KnownRowFields {
    /// Starts with the span fields.
    pub(super) fn for_spans() -> Self {
        Self {
            are_known: true,
            added_fields: Vec::new(),
        }
    }

    /// Checks the field names read by the pipe that starts at `mark`, and records the fields that it adds for later
    /// pipes.
    pub(super) fn check(&mut self, c: &mut LogsqlCursor<'_>, mark: CursorMark, pipe: &Pipe) {
        if !self.are_known {
            return;
        }
        let added = fields_added_by(pipe);
        self.added_fields.extend(added.iter().flatten().cloned());
        for name in fields_read_by(pipe) {
            if let Some(typo) = diagnose_field(&name).filter(|_| !self.added_fields.contains(&name)) {
                c.record_typo(c.find_since(mark, &name), typo);
            }
        }
        self.are_known = added.is_some();
    }
}

/// Returns a diagnostic if `name` cannot be a span field, or `None` if it may be one.
fn diagnose_field(name: &str) -> Option<TypoDiagnostic> {
    // Only vt has computed fields, so no query that was written for another backend depends on running with such a name.
    if let Some(reason) = unknown_computed_field_error(name) {
        return Some(reason.into());
    }
    let reason = format!("expected a span field, found '{name}'");
    let reason = match suggest_field(name) {
        Some(field) => Some(format!("{reason}; write {}", MaybeQuoted(&field))),
        // A name with a colon must start with a known prefix, such as `span_attr`.
        None => (name.contains(':') && LogsqlField::resolve(name) == LogsqlField::Absent).then_some(reason),
    }?;
    Some(TypoDiagnostic::from(reason).with_severity(TypoSeverity::CanMatch))
}

/// Returns the fields that a pipe adds, or `None` if its output fields cannot be tracked.
fn fields_added_by(pipe: &Pipe) -> Option<Vec<String>> {
    Some(match pipe {
        Pipe::Filter(_) | Pipe::Limit(_) | Pipe::Offset(_) | Pipe::Fields(_) | Pipe::Delete(_) | Pipe::Sample(_) => {
            Vec::new()
        }
        Pipe::Sort(sort) => sort.rank.iter().cloned().collect(),
        Pipe::First(rows) | Pipe::Last(rows) => rows.rank.iter().cloned().collect(),
        Pipe::Math(math) => math.entries.iter().map(|entry| entry.result.clone()).collect(),
        Pipe::Copy(mapping) | Pipe::Rename(mapping) => {
            let to = mapping.pairs.iter().map(|(_, to)| to);
            to.map(exact_name).collect::<Option<Vec<String>>>()?
        }
        Pipe::Format(format) => vec![format.result.clone()],
        Pipe::Hash(call) | Pipe::JsonArrayLen(call) | Pipe::Len(call) => vec![call.result.clone()],
        _ => return None,
    })
}

/// Returns the fields that a pipe reads by their exact names.
fn fields_read_by(pipe: &Pipe) -> Vec<String> {
    match pipe {
        Pipe::Stats(stats) => {
            let call_fields = stats.calls.iter().flat_map(|call| build_function(&call.func).fields());
            let by = stats.by.iter().map(|by| by.field.clone());
            by.chain(call_fields.filter_map(|field| exact_name(&field))).collect()
        }
        Pipe::Sort(sort) => {
            let by = sort.by.iter().map(|field| &field.name);
            by.chain(&sort.partition_by).cloned().collect()
        }
        Pipe::First(rows) | Pipe::Last(rows) => {
            let by = rows.by.iter().map(|field| &field.name);
            by.chain(&rows.partition_by).cloned().collect()
        }
        Pipe::Fields(fields) => fields.fields.iter().filter_map(exact_name).collect(),
        Pipe::Copy(mapping) | Pipe::Rename(mapping) => {
            mapping.pairs.iter().filter_map(|(from, _)| exact_name(from)).collect()
        }
        Pipe::Math(math) => {
            let mut names = Vec::new();
            math.entries
                .iter()
                .for_each(|entry| collect_operand_fields(&entry.expr, &mut names));
            names
        }
        Pipe::CollapseNums(collapse) => vec![collapse.field.clone()],
        Pipe::Decolorize(decolorize) => vec![decolorize.field.clone()],
        Pipe::Extract(extract) => vec![extract.from.clone()],
        Pipe::ExtractRegexp(extract) => vec![extract.from.clone()],
        Pipe::FieldValues(values) => vec![values.field.clone()],
        Pipe::Format(format) => format.steps.iter().map(|step| step.field.clone()).collect(),
        Pipe::Hash(call) | Pipe::JsonArrayLen(call) | Pipe::Len(call) => vec![call.field.clone()],
        Pipe::Join(join) => join.by.clone(),
        Pipe::PackJson(pack) | Pipe::PackLogfmt(pack) => pack.fields.iter().filter_map(exact_name).collect(),
        Pipe::Replace(replace) => vec![replace.field.clone()],
        Pipe::ReplaceRegexp(replace) => vec![replace.field.clone()],
        Pipe::RunningStats(stats) | Pipe::TotalStats(stats) => stats.by.clone(),
        Pipe::Split(split) => vec![split.from.clone()],
        Pipe::Top(top) => top.by.clone(),
        Pipe::Uniq(uniq) => uniq.by.clone(),
        Pipe::UnpackJson(unpack) | Pipe::UnpackLogfmt(unpack) => vec![unpack.from.clone()],
        Pipe::UnpackSyslog(unpack) => vec![unpack.from.clone()],
        Pipe::UnpackWords(unpack) => vec![unpack.from.clone()],
        Pipe::Unroll(unroll) => unroll.by.clone(),
        _ => Vec::new(),
    }
}

fn exact_name(field: &FieldPattern) -> Option<String> {
    field.prefix().is_none().then(|| field.as_str().to_owned())
}

fn collect_operand_fields(expression: &MathExpr, names: &mut Vec<String>) {
    match expression {
        MathExpr::Number(..) => {}
        MathExpr::Field(name) => names.push(name.clone()),
        MathExpr::Negate(inner) => collect_operand_fields(inner, names),
        MathExpr::Binary(_, left, right) => {
            collect_operand_fields(left, names);
            collect_operand_fields(right, names);
        }
        MathExpr::Call(_, arguments) => arguments
            .iter()
            .for_each(|argument| collect_operand_fields(argument, names)),
    }
}

#[cfg(test)]
mod tests {
    use crate::{ParseContext, parse_user_query};

    fn rejection_message(query: &str) -> Option<String> {
        let error = parse_user_query(query, &ParseContext::at(0)).err();
        error.map(|error| error.to_string())
    }

    #[test]
    fn unknown_fields_are_rejected_with_a_suggestion() {
        for (pipes, suggestion) in [
            ("stats by (service) count()", "\"resource_attr:service.name\""),
            ("by (http.route) count()", "\"span_attr:http.route\""),
            ("stats by (name) avg(duration_ms)", "write duration"),
            ("stats quantile(0.9, latency.ms)", "\"span_attr:latency.ms\""),
            ("top 5 (service.name)", "\"resource_attr:service.name\""),
            ("uniq by (traceID)", "write trace_id"),
            ("sort by (name, http.route desc)", "\"span_attr:http.route\""),
            ("first 3 by (status) partition by (name)", "write status_code"),
            ("field_values status", "write status_code"),
            ("fields trace_id, service", "\"resource_attr:service.name\""),
            ("math duration_ms / 1000 as s", "write duration"),
            ("format \"<http.route> took <duration_ms>\"", "\"span_attr:http.route\""),
            ("format \"<upper:name>\"", "found 'upper:name'"),
            ("extract \"/<a>/\" from http.route", "\"span_attr:http.route\""),
            (
                "extract_regexp \"(?P<a>x)\" from service",
                "\"resource_attr:service.name\"",
            ),
            ("unpack_json from http.request.body", "\"span_attr:http.request.body\""),
            ("unpack_logfmt from status", "write status_code"),
            ("replace (\"a\", \"b\") at http.route", "\"span_attr:http.route\""),
            ("collapse_nums at http.route", "\"span_attr:http.route\""),
            ("split \"/\" from http.route as parts", "\"span_attr:http.route\""),
            (
                "pack_json fields (service, name) as text",
                "\"resource_attr:service.name\"",
            ),
            ("stats count(name:checkout)", "found 'name:checkout'"),
            (
                "math duration / 1e6 as ms | stats by (service) avg(ms)",
                "\"resource_attr:service.name\"",
            ),
        ] {
            let reason = rejection_message(&format!("* | {pipes}")).unwrap_or_else(|| panic!("{pipes} is accepted"));
            assert!(reason.contains(suggestion), "{pipes}: {reason}");
        }
        let inner = rejection_message("trace_id:in(* | fields traceID)");
        assert!(inner.is_some_and(|reason| reason.contains("write trace_id")));
    }

    #[test]
    fn fields_created_by_pipes_are_accepted() {
        for pipes in [
            "math duration / 1e6 as duration_ms | stats avg(duration_ms)",
            "rename \"resource_attr:service.name\" as service | stats by (service) count()",
            "stats by (name) count() status | sort by (status)",
            "unpack_json from name | stats by (http.route) count()",
            "copy \"span_attr:*\" as * | stats by (http.route) count()",
            "format \"<name>\" as service | top by (service)",
            "stats by (user_id) count()",
            "stats by (\"event:event_name:0\") count(\"span_attr:a:b\")",
            "format \"<name>: <q:span_attr:http.route> <_>\" as \"a:b\" | stats by (\"a:b\") count()",
            "unpack_json | format \"<http.route>\"",
        ] {
            assert_eq!(rejection_message(&format!("* | {pipes}")), None, "{pipes}");
        }
    }
}
