//! Suggestions for misspelled keys.

/// The largest edit distance that counts as a typo.
const DISTANCE_MAX: usize = 3;

/// The closest match for `word` in `words`, if any is close enough.
pub fn nearest<'a>(word: &str, words: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let word_lower = word.to_lowercase();
    words
        .map(|known| {
            (
                strsim::levenshtein(&word_lower, &known.to_lowercase()),
                known,
            )
        })
        .filter(|(edits, known)| *edits <= DISTANCE_MAX && *edits * 3 <= known.len())
        .min()
        .map(|(_, known)| known)
}
