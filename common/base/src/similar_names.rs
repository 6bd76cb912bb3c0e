//! Finds the name that a user probably meant by an unknown one, for the suggestions in errors and warnings.

/// Longer names resemble nothing, because the cost of a comparison is the product of both lengths.
const MAX_COMPARED_BYTES: usize = 200;
/// A name that is less similar than this has another meaning.
const MIN_SIMILARITY: f64 = 0.65;
/// From this length on, a name with two typos is still recognizable.
const LONG_NAME_BYTES: usize = 12;

/// Returns the candidate that differs from `name` only by a typo, or by having more or fewer words.
pub fn closest_match<T: AsRef<str>>(name: &str, candidates: impl IntoIterator<Item = T>) -> Option<T> {
    most_similar(name, candidates).filter(|candidate| similarity(name, candidate.as_ref()) >= MIN_SIMILARITY)
}

/// Returns the candidate that differs from `name` only by case and by one typo, or by two if it is long. Unlike
/// [`closest_match`], this suits a `name` that may well be right, such as `hostname` beside `rootName`.
pub fn typo_match<T: AsRef<str>>(name: &str, candidates: impl IntoIterator<Item = T>) -> Option<T> {
    if name.len() > MAX_COMPARED_BYTES {
        return None;
    }
    let name = name.to_lowercase();
    let max_typos = if name.len() < LONG_NAME_BYTES { 1 } else { 2 };
    let scored = candidates
        .into_iter()
        .filter(|candidate| candidate.as_ref().len().abs_diff(name.len()) <= max_typos)
        .map(|candidate| {
            (
                strsim::osa_distance(&name, &candidate.as_ref().to_lowercase()),
                candidate,
            )
        });
    let (typos, best) = scored.min_by_key(|(typos, _)| *typos)?;
    (typos <= max_typos).then_some(best)
}

/// Returns the most similar candidate, however different it is. Case and separators break a tie, and then the order.
pub fn most_similar<T: AsRef<str>>(name: &str, candidates: impl IntoIterator<Item = T>) -> Option<T> {
    let scored = candidates.into_iter().map(|candidate| {
        let other = candidate.as_ref();
        ([similarity(name, other), edit_similarity(name, other)], candidate)
    });
    let best = scored.reduce(|best, next| if next.0 > best.0 { next } else { best });
    best.map(|(_, candidate)| candidate)
}

/// Returns a number from 0 to 1, ignoring case and separators. Names with more or fewer words get at least 0.65, but
/// only a typo gets more than 0.75.
pub fn similarity(name: &str, other: &str) -> f64 {
    if name.len().max(other.len()) > MAX_COMPARED_BYTES {
        return 0.0;
    }
    let [name_words, other_words] = [name, other].map(words);
    let [name, other] = [name_words.concat(), other_words.concat()];
    let edit_similarity = edit_similarity(&name, &other);
    let is_part = |part: &[String], whole: &[String]| !part.is_empty() && part.iter().all(|word| whole.contains(word));
    let is_shortened = name.len() >= 3 && (other.contains(&name) || is_part(&name_words, &other_words));
    if is_shortened || is_part(&other_words, &name_words) {
        edit_similarity.max(MIN_SIMILARITY + edit_similarity / 10.0)
    } else {
        edit_similarity
    }
}

fn edit_similarity(name: &str, other: &str) -> f64 {
    match name.len().max(other.len()) {
        length @ 1..=MAX_COMPARED_BYTES => 1.0 - strsim::osa_distance(name, other) as f64 / length as f64,
        _ => 0.0,
    }
}

/// Splits a name at separators and at the capitals of camel case.
fn words(name: &str) -> Vec<String> {
    let characters = Vec::from_iter(name.chars());
    let parts = characters.split(|character| !character.is_alphanumeric());
    let words = parts.flat_map(|part| part.chunk_by(|a, b| !(a.is_lowercase() && b.is_uppercase())));
    words.map(|word| String::from_iter(word).to_lowercase()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const KNOWN: [&str; 5] = [
        "httpListenAddr",
        "storageDataPath",
        "STATUS_CODE_ERROR",
        "spanmetrics_calls",
        "span_metrics_calls",
    ];

    #[test]
    fn typos_and_other_numbers_of_words_are_matched() {
        for (name, expected) in [
            ("storageDataPaht", Some("storageDataPath")),
            ("storage-data-path", Some("storageDataPath")),
            ("httpAddr", Some("httpListenAddr")),
            ("my.httpListenAddr.for.queries", Some("httpListenAddr")),
            ("error", Some("STATUS_CODE_ERROR")),
            ("spanmetrics_call", Some("spanmetrics_calls")),
            ("span_metrics_call", Some("span_metrics_calls")),
            ("colour", None),
            ("", None),
        ] {
            assert_eq!(closest_match(name, KNOWN), expected, "{name}");
        }
    }

    #[test]
    fn only_typos_are_matched_strictly() {
        for (name, expected) in [
            ("HTTPListenAdrd", Some("httpListenAddr")),
            ("storage_data_path", Some("storageDataPath")),
            ("httpAddr", None),
            ("error", None),
        ] {
            assert_eq!(typo_match(name, KNOWN), expected, "{name}");
        }
    }

    #[test]
    fn a_very_long_name_resembles_nothing() {
        let name = "storageDataPath.".repeat(1_000);
        assert_eq!(closest_match(&name, KNOWN), None);
        assert_eq!(most_similar(&name, KNOWN), Some(KNOWN[0]));
    }
}
