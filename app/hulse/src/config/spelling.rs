//! Suggestions for misspelled keys.

/// The largest edit distance that counts as a typo.
const DISTANCE_MAX: usize = 3;

/// The closest match for `word` in `words`, if any is close enough.
pub fn nearest<'a>(word: &str, words: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let word_lower = word.to_lowercase();
    words
        .map(|known| (distance(&word_lower, &known.to_lowercase()), known))
        .filter(|(edits, known)| *edits <= DISTANCE_MAX && *edits * 3 <= known.len())
        .min()
        .map(|(_, known)| known)
}

/// The bytewise Levenshtein distance. Returns early if the lengths differ by more than
/// [`DISTANCE_MAX`].
fn distance(left: &str, right: &str) -> usize {
    if left.len().abs_diff(right.len()) > DISTANCE_MAX {
        return DISTANCE_MAX + 1;
    }
    let mut row: Vec<usize> = (0..=right.len()).collect();
    for (i, a) in left.bytes().enumerate() {
        let mut diagonal = i;
        let mut before = i + 1;
        let mut next = vec![before];
        for (b, above) in right.bytes().zip(row.iter().skip(1)) {
            before = (diagonal + usize::from(a != b))
                .min(above + 1)
                .min(before + 1);
            diagonal = *above;
            next.push(before);
        }
        row = next;
    }
    row.last().copied().unwrap_or(0)
}
