//! Finds the words of a long text that make it match.
//!
//! Conditions report only whether a text matches. Testing parts of the text locates the match for every kind of
//! condition.

use std::ops::Range;

/// Longer values are reduced to their matching words. Longer words, as in scripts without spaces, are divided.
const MAX_WHOLE_BYTES: usize = 100;
/// A longer match is cut off.
const MAX_MATCH_BYTES: usize = 500;
/// Length of the text before and after the match in an excerpt.
const CONTEXT_BYTES: usize = 40;

/// Returns the part of `text` to list: all of a short text, or else the whole words that contain the first match.
/// `accepts` must accept `text`.
pub(super) fn matching_part(text: &str, accepts: &dyn Fn(&str) -> bool) -> Range<usize> {
    if text.len() <= MAX_WHOLE_BYTES {
        return 0..text.len();
    }
    let cuts = word_boundaries(text);
    // The search assumes that a text matches if a part of it does, which is false for a condition such as equality.
    let found = shortest_match(text, &cuts, accepts).filter(|found| accepts(&text[found.clone()]));
    let found = found.unwrap_or(0..text.len());
    let max_end = found.end.min(found.start + MAX_MATCH_BYTES);
    let end = cuts.into_iter().rfind(|cut| *cut <= max_end);
    found.start..end.unwrap_or(found.end)
}

/// Returns `part` of the text with its surroundings.
pub(super) fn excerpt(text: &str, part: &Range<usize>) -> String {
    let start = text.floor_char_boundary(part.start.saturating_sub(CONTEXT_BYTES));
    let end = text.floor_char_boundary(part.end + CONTEXT_BYTES);
    let before = if start > 0 { "…" } else { "" };
    let after = if end < text.len() { "…" } else { "" };
    format!("{before}{}{after}", &text[start..end])
}

/// Finds the shortest beginning of the text that matches, and then the shortest end of that.
fn shortest_match(text: &str, cuts: &[usize], accepts: &dyn Fn(&str) -> bool) -> Option<Range<usize>> {
    let end_index = cuts.partition_point(|end| *end == 0 || !accepts(&text[..*end]));
    let end = *cuts.get(end_index)?;
    let starts = cuts.get(..end_index)?;
    let matching_starts = starts.partition_point(|start| accepts(&text[*start..end]));
    let start = *starts.get(matching_starts.checked_sub(1)?)?;
    Some(start..end)
}

/// Returns the positions that are not inside a word, in ascending order and including both ends of the text.
fn word_boundaries(text: &str) -> Vec<usize> {
    let mut cuts = Vec::new();
    let mut last_cut = 0;
    let mut follows_word = false;
    for (position, character) in text.char_indices() {
        let is_inside_word = follows_word && is_in_word(character);
        if !is_inside_word || position - last_cut >= MAX_WHOLE_BYTES {
            cuts.push(position);
            last_cut = position;
        }
        follows_word = is_in_word(character);
    }
    cuts.push(text.len());
    cuts
}

/// An address or an id is one word, so that `jo.ann@example.com` is not listed as `ann@example.com`.
fn is_in_word(character: char) -> bool {
    character.is_alphanumeric() || "@._+-%".contains(character)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn part_of<'t>(text: &'t str, accepts: &dyn Fn(&str) -> bool) -> &'t str {
        &text[matching_part(text, accepts)]
    }

    #[test]
    fn a_long_text_is_reduced_to_the_words_of_its_first_match() {
        let filler = "größer als ".repeat(30);
        let text = format!("{filler}<jo.ann@example.com>, {filler} ann@example.com");
        let has_ann = |part: &str| part.contains("ann@exa");
        assert_eq!(part_of(&text, &has_ann), "jo.ann@example.com");
        assert_eq!(part_of(&text, &|part| part.contains("er al")), "größer als");
        assert_eq!(part_of("to ann@example.com", &has_ann), "to ann@example.com");

        let shown = excerpt(&text, &matching_part(&text, &has_ann));
        assert!(shown.contains("als <jo.ann@example.com>, größer"), "{shown}");
        assert!(shown.starts_with('…') && shown.ends_with('…') && shown.len() < 110);
    }

    #[test]
    fn a_text_without_spaces_and_a_match_of_the_whole_text_stay_short() {
        let filler = "客户".repeat(500);
        let text = format!("{filler}ann{filler}");
        let part = part_of(&text, &|part| part.contains("ann"));
        assert!(part.contains("ann") && part.len() < 210, "{part}");

        let part = part_of(&text, &|part| part == text);
        assert!(text.starts_with(part) && (400..=MAX_MATCH_BYTES).contains(&part.len()));
    }
}
