//! Many numbers in little room: most of what is counted is small.

use hulse_model::number;

/// Numbers one after the other.
#[derive(Default)]
pub struct SmallNumbers {
    bytes: Vec<u8>,
}

impl SmallNumbers {
    /// Adds one.
    pub fn push(&mut self, number: u64) {
        self.bytes.extend(number::bytes_of(number));
    }

    /// The one that begins at byte `at`, which is moved behind it; `None` after the last.
    pub fn next(&self, at: &mut usize) -> Option<u64> {
        number::read(|| {
            let byte = self.bytes.get(*at).copied();
            *at += 1;
            byte
        })
    }

    /// Nothing more will come: room that was taken for more is given back.
    pub fn end(&mut self) {
        self.bytes.shrink_to_fit();
    }
}
