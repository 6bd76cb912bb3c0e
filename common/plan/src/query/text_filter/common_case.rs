//! The common case variants of a string: each uppercase letter either kept or lowercased, and the entire string in
//! uppercase.

/// Maximum number of uppercase letters that are varied, as each one doubles the number of variants. The parser rejects
/// more.
const MAX_CAPITALS: usize = 10;

/// Returns all common case variants of the strings.
pub(super) fn case_variants(texts: &[String]) -> Vec<String> {
    let mut all: Vec<String> = texts.iter().flat_map(|text| case_variants_of_string(text)).collect();
    all.sort_unstable();
    all.dedup();
    all
}

fn case_variants_of_string(text: &str) -> Vec<String> {
    let mut prefixes = vec![String::with_capacity(text.len())];
    let mut capitals = 0;
    for c in text.chars() {
        let lowercase = c
            .to_lowercase()
            .next()
            .filter(|lowercase| *lowercase != c && capitals < MAX_CAPITALS);
        let branches = lowercase.map(|lowercase| {
            capitals += 1;
            prefixes
                .iter()
                .map(|prefix| format!("{prefix}{lowercase}"))
                .collect::<Vec<_>>()
        });
        prefixes.iter_mut().for_each(|prefix| prefix.push(c));
        prefixes.extend(branches.unwrap_or_default());
    }
    prefixes.push(text.to_uppercase());
    prefixes
}
