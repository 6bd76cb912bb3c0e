//! Links from spans to other systems, as the file `--ui.config` says them. The page fills them in.

use clap::Args;
use common::reload::Reloaded;
use common::text;
use regex::Regex;
use serde::{Deserialize, Serialize};
use std::io;
use std::path::{Path, PathBuf};

/// What the web interface shows.
#[derive(Args, Clone, PartialEq, Debug, Default)]
pub struct UiConfig {
    /// TOML file that defines links in the web UI from spans and traces to logs and other systems. The file is reloaded when it
    /// changes
    #[arg(long = "ui.config", value_name = "FILE")]
    pub ui_config: Option<PathBuf>,
}

#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields)]
struct Form {
    #[serde(default, rename = "link")]
    links: Vec<Link>,
}

/// A link, with places for values of the span.
#[derive(Deserialize, Serialize, Clone, PartialEq, Debug)]
#[serde(deny_unknown_fields)]
pub(super) struct Link {
    name: String,
    /// `span`, `trace`, or the key of an attribute
    on: String,
    url: String,
}

impl UiConfig {
    /// Reads the file, if one is given. To be called within a runtime.
    ///
    /// # Errors
    /// When it cannot be read, or something in it is wrong.
    pub(super) fn links(&self) -> io::Result<Reloaded<Vec<Link>>> {
        let Some(path) = self.ui_config.clone() else {
            return Ok(Reloaded::from(Vec::new()));
        };
        Reloaded::watch("web UI links", vec![path.clone()], move || read(&path))
    }
}

fn read(path: &Path) -> io::Result<Vec<Link>> {
    let bad =
        |kind, reason: &dyn std::fmt::Display| io::Error::new(kind, format!("invalid --ui.config {path:?}: {reason}"));
    let text = text::read(path).map_err(|error| bad(error.kind(), &error))?;
    parse(&text).map_err(|reason| bad(io::ErrorKind::InvalidData, &reason))
}

fn parse(text: &str) -> Result<Vec<Link>, String> {
    let form: Form = toml::from_str(text).map_err(|error| text::toml_error(text, &error))?;
    for link in &form.links {
        let of = |what: &str| format!("link {:?}: {what}", link.name);
        if link.name.trim().is_empty() || link.on.trim().is_empty() {
            return Err(of("name and on must not be empty"));
        }
        // Whatever a span has stands behind the host: it cannot make another kind of address of the link.
        let host = ["https://", "http://"]
            .iter()
            .find_map(|scheme| link.url.strip_prefix(scheme));
        let host = host
            .and_then(|rest| rest.split(['/', '?', '#']).next())
            .unwrap_or_default();
        if host.is_empty() || host.contains('{') {
            return Err(of("url must begin with https:// or http:// and a host"));
        }
        let (open, close) = (link.url.matches('{').count(), link.url.matches('}').count());
        if open != close {
            return Err(of("url has an unmatched brace"));
        }
        if let Some(meant) = meant(&link.on, &["span", "trace"]) {
            return Err(of(&format!("on is {:?}; write {meant:?}", link.on)));
        }
        let places = link.url.split('{').skip(1).filter_map(|rest| rest.split('}').next());
        if let Some(wrong) = places.filter_map(misspelt).next() {
            return Err(of(&wrong));
        }
    }
    Ok(form.links)
}

/// The known name that is meant by one that differs from it in capitals and signs only. As a key of an attribute, no span has it.
fn meant(name: &str, known: &[&'static str]) -> Option<&'static str> {
    let letters = |name: &str| {
        let letters = name.chars().filter(|c| c.is_alphanumeric());
        letters.flat_map(char::to_lowercase).collect::<String>()
    };
    let found = known.iter().find(|known| letters(known) == letters(name));
    found.copied().filter(|found| *found != name)
}

/// What is wrong with a place for a value; `None` for one that may be the key of an attribute.
fn misspelt(place: &str) -> Option<String> {
    if let Some(meant) = meant(place, &["trace_id", "span_id"]) {
        return Some(format!("url has {{{place}}}; write {{{meant}}}"));
    }
    let matches = |pattern: &str| Regex::new(pattern).is_ok_and(|pattern| pattern.is_match(place));
    let is_time = matches(TIME);
    (!is_time && matches(LIKE_A_TIME)).then(|| {
        format!(
            "url has {{{place}}}, which is not a valid time placeholder; write it as {{start}}, {{start-5s}}, {{end+1m}} or {{start.ms}}"
        )
    })
}

/// Times as the page reads them, and what people write in their place.
const TIME: &str = r"^(start|end)([+-]([\d.]+(ns|us|µs|μs|ms|min|[smhdw]))+)?(\.ms)?$";
const LIKE_A_TIME: &str = r"(?i)^\s*(start|end)\s*(\.\s*ms)?\s*([+-]\s*\d.*)?$";

#[cfg(test)]
mod tests {
    use super::*;

    fn link(url: &str) -> Result<Vec<Link>, String> {
        parse(&format!("[[link]]\nname = \"Logs\"\non = \"span\"\nurl = \"{url}\""))
    }

    #[test]
    fn links_lead_to_other_pages_and_do_nothing_else() {
        let good = "https://logs.example/search?q=trace_id:{trace_id}&from={start-5s}";
        assert_eq!(link(good).unwrap()[0].url, good);
        assert_eq!(parse(""), Ok(Vec::new()));
        for bad in [
            "javascript:alert(1)",
            "//logs.example",
            "https://{host}/",
            "https:///x",
            "https://a/{b",
        ] {
            assert!(link(bad).unwrap_err().contains("link \"Logs\": url"), "{bad}");
        }
        for (bad, right) in [
            ("{traceId}", "write {trace_id}"),
            ("{ span_id }", "write {span_id}"),
            ("{start-5}", "{start-5s}"),
            ("{start - 5s}", "{start-5s}"),
            ("{End}", "{end+1m}"),
            ("{start.ms-5s}", "{start.ms}"),
        ] {
            let error = link(&format!("https://a/?q={bad}")).unwrap_err();
            assert!(error.contains(right), "{bad}: {error}");
        }
        for good in [
            "{start.ms}",
            "{end+1m30s.ms}",
            "{start-0.5h}",
            "{service.name}",
            "{start-time}",
            "{endpoint}",
        ] {
            assert!(link(&format!("https://a/?q={good}")).is_ok(), "{good}");
        }
        for on in ["Span", "TRACE", " span"] {
            let text = format!("[[link]]\nname = \"a\"\non = \"{on}\"\nurl = \"https://a/\"");
            assert!(parse(&text).unwrap_err().contains("; write"), "{on}");
        }
        let unknown = parse("[[link]]\nname = \"a\"\non = \"span\"\nuri = \"b\"").unwrap_err();
        assert!(unknown.contains("unknown field"), "{unknown}");
    }
}
