//! An ordered map of byte strings, stored side by side in pages.
//!
//! With an allocation of its own, each small long-lived value would keep the allocator from returning
//! the freed memory around it.

/// A larger page is split. Every change copies its page.
const PAGE_BYTES_MAX: usize = 16 * 1024;

/// A key and its value.
type Record<'a> = (&'a [u8], &'a [u8]);

#[derive(Default)]
pub(crate) struct PackedMap {
    /// Records in key order, encoded with postcard. No page is empty.
    pages: Vec<Box<[u8]>>,
}

impl PackedMap {
    pub(crate) fn get(&self, key: &[u8]) -> Option<&[u8]> {
        let (found, value) = self.range_from(key).next()?;
        (found == key).then_some(value)
    }

    /// The records with this key or a higher one.
    pub(crate) fn range_from<'a>(
        &'a self,
        key: &[u8],
    ) -> impl Iterator<Item = Record<'a>> + use<'a> {
        let mut pages = self.pages[self.page_of(key)..].iter();
        let first = pages.next().map(|page| split(page, |it| it < key).1);
        first
            .into_iter()
            .chain(pages.map(AsRef::as_ref))
            .flat_map(Records)
    }

    /// Replaces a key's value, or removes it.
    pub(crate) fn set(&mut self, key: &[u8], value: Option<&[u8]>) {
        let at = self.page_of(key);
        let page = self.pages.get(at).map_or(&[][..], AsRef::as_ref);
        let (before, rest) = split(page, |it| it < key);
        let (_, after) = split(rest, |it| it == key);
        let page = [before, &encode(value.map(|value| (key, value))), after].concat();
        let mut upper = Records(&page);
        if page.len() > PAGE_BYTES_MAX {
            upper
                .by_ref()
                .take(Records(&page).count() / 2)
                .for_each(drop);
        }
        let halves = [&page[..page.len() - upper.0.len()], upper.0];
        let halves = halves.into_iter().filter(|it| !it.is_empty());
        self.pages
            .splice(at..self.pages.len().min(at + 1), halves.map(Box::from));
    }

    /// The index of the page in which a key belongs.
    fn page_of(&self, key: &[u8]) -> usize {
        let starts_by_key = |page: &[u8]| Records(page).next().is_some_and(|it| it.0 <= key);
        self.pages
            .partition_point(|page| starts_by_key(page))
            .saturating_sub(1)
    }

    pub(crate) fn retain(&mut self, is_kept: impl Fn(&Record<'_>) -> bool) {
        self.pages.retain_mut(|page| {
            if !Records(page).all(|it| is_kept(&it)) {
                *page = encode(Records(page).filter(&is_kept)).into();
            }
            !page.is_empty()
        });
    }
}

/// The records that have not been read yet.
struct Records<'a>(&'a [u8]);

impl<'a> Iterator for Records<'a> {
    type Item = Record<'a>;

    fn next(&mut self) -> Option<Record<'a>> {
        let (record, rest) = postcard::take_from_bytes(self.0).ok()?;
        self.0 = rest;
        Some(record)
    }
}

fn encode<'a>(records: impl IntoIterator<Item = Record<'a>>) -> Vec<u8> {
    let mut page = Vec::new();
    for record in records {
        postcard::to_extend(&record, &mut page).expect("byte strings always encode");
    }
    page
}

/// Splits a page before the first key that does not match.
fn split(page: &[u8], matches: impl Fn(&[u8]) -> bool) -> (&[u8], &[u8]) {
    let (mut records, mut at) = (Records(page), 0);
    while records.next().is_some_and(|(key, _)| matches(key)) {
        at = page.len() - records.0.len();
    }
    page.split_at(at)
}

#[cfg(test)]
mod tests;
