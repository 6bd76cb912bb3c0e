//! Parses syslog messages (RFC 3164 and RFC 5424) into fields. Input that does not match the format becomes the
//! `message` field.

use super::{cef, json};
use crate::value::{SECOND, format_rfc3339, parse_rfc3339};

/// The current time and time zone, used to interpret timestamps that have no year or zone.
#[derive(Debug, Clone, Copy)]
pub struct SyslogClock {
    /// Current time in Unix nanoseconds.
    pub now: i64,
    /// Time zone offset east of UTC, in nanoseconds.
    pub offset: i64,
}

/// Maximum length of the id of a structured data element; RFC 5424 allows 32 bytes. The name of each parameter repeats
/// the id, so without a limit memory would grow with the square of the input's length.
const MAX_ELEMENT_ID_BYTES: usize = 256;

const FACILITIES: [&str; 24] = [
    "kern",
    "user",
    "mail",
    "daemon",
    "auth",
    "syslog",
    "lpr",
    "news",
    "uucp",
    "cron",
    "authpriv",
    "ftp",
    "ntp",
    "security",
    "console",
    "solaris-cron",
    "local0",
    "local1",
    "local2",
    "local3",
    "local4",
    "local5",
    "local6",
    "local7",
];

const LEVELS: [&str; 8] = [
    "emerg", "alert", "critical", "error", "warning", "notice", "info", "debug",
];

const MONTHS: [&str; 12] = [
    "Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec",
];

/// Parsed fields as (name, value) pairs.
type SyslogFields = Vec<(String, String)>;

/// Parses a message into fields. An empty string yields no fields.
pub fn parse(text: &str, clock: SyslogClock) -> SyslogFields {
    let mut fields = SyslogFields::new();
    let text = text.trim_start_matches([' ', '\t', '\n', '\r']);
    if text.is_empty() {
        return fields;
    }
    let rest = parse_priority(text, &mut fields).unwrap_or(text);
    match rest.strip_prefix("1 ") {
        Some(rest) => parse_rfc5424(rest, &mut fields),
        None if rest.is_empty() => {}
        None => parse_rfc3164(rest, clock, &mut fields),
    }
    fields
}

fn add(fields: &mut SyslogFields, name: &str, value: &str) {
    fields.push((name.to_owned(), value.to_owned()));
}

/// Adds the fields of a message in the Common Event Format or with a JSON object after `@cee:`. Any other message that
/// is not empty becomes the field `message`.
fn add_message(fields: &mut SyslogFields, message: &str) {
    let structured = match message.split_once(':') {
        Some(("CEF", event)) => cef::parse(event),
        Some(("@cee", object)) => json::object_fields(object, &[]),
        _ => None,
    };
    match structured {
        Some(structured) => fields.extend(structured),
        None if message.is_empty() => {}
        None => add(fields, "message", message),
    }
}

/// Parses the `<N>` priority and returns the remaining input.
fn parse_priority<'t>(text: &'t str, fields: &mut SyslogFields) -> Option<&'t str> {
    let (digits, rest) = text.strip_prefix('<')?.split_once('>')?;
    let priority: u64 = digits.parse().ok()?;
    let facility = priority / 8;
    let severity = priority % 8;
    add(fields, "priority", digits);
    let lookup = |names: &[&'static str], number: u64| {
        usize::try_from(number)
            .ok()
            .and_then(|lookup| names.get(lookup).copied())
    };
    add(
        fields,
        "facility_keyword",
        lookup(&FACILITIES, facility).unwrap_or("unknown"),
    );
    add(fields, "level", lookup(&LEVELS, severity).unwrap_or_default());
    add(fields, "facility", &facility.to_string());
    add(fields, "severity", &severity.to_string());
    Some(rest)
}

/// Parses `TIMESTAMP HOSTNAME APP-NAME PROCID MSGID [STRUCTURED-DATA] MESSAGE`.
fn parse_rfc5424(text: &str, fields: &mut SyslogFields) {
    add(fields, "format", "rfc5424");
    let mut rest = text;
    for name in ["timestamp", "hostname", "app_name", "proc_id", "msg_id"] {
        let Some((value, after)) = rest.split_once(' ') else {
            if !rest.is_empty() {
                add(fields, name, rest);
            }
            return;
        };
        add(fields, name, value);
        rest = after;
    }
    let message = parse_structured_data(rest, fields).unwrap_or(rest);
    add_message(fields, message);
}

/// Parses `-` or `[ID key="value" …]…` and returns the input after the separating space. Returns `None` if the input is
/// neither.
fn parse_structured_data<'t>(text: &'t str, fields: &mut SyslogFields) -> Option<&'t str> {
    if let Some(rest) = text.strip_prefix('-') {
        return if rest.is_empty() {
            Some(rest)
        } else {
            rest.strip_prefix(' ')
        };
    }
    let mut found = SyslogFields::new();
    let mut rest = text;
    while let Some(element) = rest.strip_prefix('[') {
        rest = parse_element(element, &mut found)?;
    }
    let message = if rest.is_empty() { rest } else { rest.strip_prefix(' ')? };
    fields.extend(found);
    Some(message)
}

/// Parses an element, starting after its `[`, and returns the input after its `]`.
fn parse_element<'t>(text: &'t str, fields: &mut SyslogFields) -> Option<&'t str> {
    let (id, mut rest) = text.split_at(text.find([' ', ']'])?);
    if id.len() > MAX_ELEMENT_ID_BYTES {
        return None;
    }
    // Some devices omit the id, and start with `key=value`.
    let prefix = if let Some((key, value)) = id.split_once('=') {
        add(fields, key, value);
        String::new()
    } else {
        if rest.starts_with(']') {
            add(fields, id, "");
        }
        format!("{id}.")
    };
    loop {
        rest = match rest.strip_prefix(']') {
            Some(rest) => return Some(rest),
            None => rest.trim_start_matches(' '),
        };
        if rest.starts_with(']') {
            continue;
        }
        let (key, after) = rest.split_once('=')?;
        let (value, after) = if let Some(quoted) = after.strip_prefix('"') {
            parse_quoted(quoted)?
        } else {
            let (value, after) = after.split_at(after.find([' ', ']'])?);
            (value.to_owned(), after)
        };
        add(fields, &format!("{prefix}{key}"), &value);
        rest = after;
    }
}

/// Parses a value up to its closing quote, unescaping `\"`, `\\` and `\]`.
fn parse_quoted(text: &str) -> Option<(String, &str)> {
    let mut value = String::new();
    let mut chars = text.char_indices();
    while let Some((offset, c)) = chars.next() {
        match c {
            '"' => return Some((value, text.get(offset + 1..)?)),
            '\\' => match chars.next()?.1 {
                escaped @ ('"' | '\\' | ']') => value.push(escaped),
                other => value.extend(['\\', other]),
            },
            c => value.push(c),
        }
    }
    None
}

/// Parses `Mon DD hh:mm:ss HOSTNAME APP-NAME[PROCID]: MESSAGE`.
fn parse_rfc3164(text: &str, clock: SyslogClock, fields: &mut SyslogFields) {
    add(fields, "format", "rfc3164");
    let Some((time, rest)) = parse_timestamp(text, clock) else {
        add_message(fields, text);
        return;
    };
    add(fields, "timestamp", &time);
    let Some(rest) = rest.strip_prefix(' ') else {
        add_message(fields, rest);
        return;
    };
    let (host, after_host) = rest.split_once(' ').unwrap_or((rest, ""));
    // Local messages have no host, and start with `app:` or `app[1]:`.
    let rest = if host.contains([':', '[']) {
        rest
    } else {
        add(fields, "hostname", host);
        after_host
    };
    if rest.is_empty() {
        return;
    }
    let (app, mut rest) = rest.split_at(rest.find(['[', ':', ' ']).unwrap_or(rest.len()));
    add(fields, "app_name", app);
    if let Some(process) = rest.strip_prefix('[') {
        let Some((process, after)) = process.split_once(']') else {
            return;
        };
        add(fields, "proc_id", process);
        rest = after;
    }
    let rest = rest.strip_prefix(':').unwrap_or(rest);
    let message = rest.strip_prefix(' ').unwrap_or(rest);
    // Without an application, the `CEF:` of the message is in its place.
    match (app == "CEF").then(|| cef::parse(message)).flatten() {
        Some(event) => fields.extend(event),
        None => add_message(fields, message),
    }
}

/// Parses `Mon DD hh:mm:ss` or an RFC 3339 timestamp. Returns it in RFC 3339 format, with the remaining input.
fn parse_timestamp(text: &str, clock: SyslogClock) -> Option<(String, &str)> {
    const BSD_TIMESTAMP_LEN: usize = "Jan _2 15:04:05".len();
    if let Some((time, rest)) = text.split_at_checked(BSD_TIMESTAMP_LEN)
        && let Some(ns) = parse_without_year(time, clock)
    {
        return Some((format_rfc3339(ns), rest));
    }
    let (time, rest) = text.split_at(text.find(' ').unwrap_or(text.len()));
    let is_complete = time.contains('T') && (time.ends_with('Z') || time.get(19..)?.contains(['+', '-']));
    if !is_complete {
        return None;
    }
    Some((format_rfc3339(parse_rfc3339(time)?), rest))
}

/// Parses a timestamp without a year. Uses the current year, or the previous one if the result would be more than a day
/// in the future or the date does not exist this year.
fn parse_without_year(text: &str, clock: SyslogClock) -> Option<i64> {
    let (month, rest) = text.split_once(' ')?;
    let month = MONTHS.iter().position(|name| *name == month)? + 1;
    let (day, clock_time) = rest.trim_start().split_once(' ')?;
    let day: u32 = day.parse().ok()?;
    let year: i64 = format_rfc3339(clock.now.saturating_add(clock.offset))
        .get(..4)?
        .parse()
        .ok()?;
    let in_year = |year: i64| {
        let local = parse_rfc3339(&format!("{year:04}-{month:02}-{day:02}T{clock_time}Z"))?;
        local.checked_sub(clock.offset)
    };
    let latest = clock.now.saturating_add(86_400 * SECOND);
    in_year(year)
        .filter(|time| *time <= latest)
        .or_else(|| in_year(year - 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str, expected: &[(&str, &str)]) {
        let clock = SyslogClock {
            now: parse_rfc3339("2023-06-03T12:00:00Z").unwrap(),
            offset: 0,
        };
        let mut found = parse(text, clock);
        found.sort();
        let mut expected: SyslogFields = expected.iter().map(|(a, b)| ((*a).into(), (*b).into())).collect();
        expected.sort();
        assert_eq!(found, expected, "{text}");
    }

    #[test]
    fn an_element_with_an_oversized_id_stays_in_the_message() {
        let clock = SyslogClock { now: 0, offset: 0 };
        let last_field = |element: &str| parse(&format!("1 - - - - - {element}"), clock).pop().unwrap();
        let id = "x".repeat(MAX_ELEMENT_ID_BYTES);
        let longest = format!(r#"[{id} a="b"]"#);
        assert_eq!(last_field(&longest), (format!("{id}.a"), "b".to_owned()));
        let oversized = format!(r#"[{id}x a="b"]"#);
        assert_eq!(last_field(&oversized), ("message".to_owned(), oversized));
    }

    #[test]
    fn parses_rfc_3164_messages() {
        let all = [
            ("format", "rfc3164"),
            ("timestamp", "2023-06-03T12:08:33Z"),
            ("hostname", "abcd"),
            ("app_name", "systemd"),
            ("proc_id", "1"),
            ("message", "Starting: it"),
        ];
        check("Jun  3 12:08:33 abcd systemd[1]: Starting: it", &all);
        check("Jun  3 12:08:33 abcd", &all[..3]);
        check("Jun  3 12:08:33 abcd systemd", &all[..4]);
        check("Jun  3 12:08:33 abcd systemd[1]:", &all[..5]);
        check(
            "Jun  5 12:08:33",
            &[("format", "rfc3164"), ("timestamp", "2022-06-05T12:08:33Z")],
        );
        check(
            "<13>2023-06-03T12:08:33.5+02:00 abcd su: 'su root' failed",
            &[
                ("priority", "13"),
                ("facility", "1"),
                ("facility_keyword", "user"),
                ("severity", "5"),
                ("level", "notice"),
                ("format", "rfc3164"),
                ("timestamp", "2023-06-03T10:08:33.5Z"),
                ("hostname", "abcd"),
                ("app_name", "su"),
                ("message", "'su root' failed"),
            ],
        );
        check(
            "Foo 99 12:08:33 abcd",
            &[("format", "rfc3164"), ("message", "Foo 99 12:08:33 abcd")],
        );
        check("", &[]);
    }

    #[test]
    fn parses_rfc_5424_messages() {
        let head = [
            ("format", "rfc5424"),
            ("timestamp", "2023-06-03T17:42:32.123456789Z"),
            ("hostname", "host"),
            ("app_name", "app"),
            ("proc_id", "12"),
            ("msg_id", "ID47"),
        ];
        let with = |rest: &[(&'static str, &'static str)]| [&head, rest].concat();
        let text = "1 2023-06-03T17:42:32.123456789Z host app 12 ID47";
        check(text, &head);
        check(&format!("{text} - hello"), &with(&[("message", "hello")]));
        check(
            &format!(r#"{text} [id@1 a="x y" b="\"\]\\"][other] hello [1]"#),
            &with(&[
                ("id@1.a", "x y"),
                ("id@1.b", r#""]\"#),
                ("other", ""),
                ("message", "hello [1]"),
            ]),
        );
        check(
            &format!("{text} [open a=\"b\" hello"),
            &with(&[("message", "[open a=\"b\" hello")]),
        );
    }

    #[test]
    fn parses_dialects() {
        let with = |rest: &[(&'static str, &'static str)]| {
            let head = [("format", "rfc3164"), ("timestamp", "2023-06-03T12:08:33Z")];
            [head.as_slice(), rest].concat()
        };
        check(
            " \tJun  3 12:08:33 cron[1]: started",
            &with(&[("app_name", "cron"), ("proc_id", "1"), ("message", "started")]),
        );
        check(
            r#"Jun  3 12:08:33 web shop: @cee: {"a":{"b":1}}"#,
            &with(&[("hostname", "web"), ("app_name", "shop"), ("a.b", "1")]),
        );
        check(
            r"Jun  3 12:08:33 web CEF:0|a\|b|c|d|e|f|9|act=x y\=z src=::1",
            &with(&[
                ("hostname", "web"),
                ("app_name", "CEF"),
                ("cef.version", "0"),
                ("cef.device_vendor", "a|b"),
                ("cef.device_product", "c"),
                ("cef.device_version", "d"),
                ("cef.device_event_class_id", "e"),
                ("cef.name", "f"),
                ("cef.severity", "9"),
                ("cef.extension.act", "x y=z"),
                ("cef.extension.src", "::1"),
            ]),
        );
        check("CEF:0|a", &[("format", "rfc3164"), ("message", "CEF:0|a")]);
        let clock = SyslogClock { now: 0, offset: 0 };
        let found = parse(r#"<999>1 - - - - - [a=b c=d e="f"]"#, clock);
        for (name, value) in [("facility_keyword", "unknown"), ("a", "b"), ("c", "d"), ("e", "f")] {
            assert!(found.contains(&(name.to_owned(), value.to_owned())), "{name}");
        }
    }

    #[test]
    fn timestamps_without_a_zone_use_the_clock_offset() {
        let clock = SyslogClock {
            now: parse_rfc3339("2023-01-01T00:30:00Z").unwrap(),
            offset: -2 * 3_600 * SECOND,
        };
        let time = |text| {
            parse(text, clock)
                .into_iter()
                .find(|(name, _)| name == "timestamp")
                .unwrap()
                .1
        };
        assert_eq!(time("Dec 31 22:15:00"), "2023-01-01T00:15:00Z");
        assert_eq!(time("Jan  1 01:00:00"), "2022-01-01T03:00:00Z");
    }

    #[test]
    fn leap_day_falls_back_to_the_previous_year() {
        let clock = SyslogClock {
            now: parse_rfc3339("2025-01-05T00:00:00Z").unwrap(),
            offset: 0,
        };
        let timestamp = ("timestamp".to_owned(), "2024-02-29T10:00:00Z".to_owned());
        assert!(parse("Feb 29 10:00:00 host", clock).contains(&timestamp));
    }
}
