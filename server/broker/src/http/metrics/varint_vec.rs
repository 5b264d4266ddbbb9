//! Many numbers in little room: most of what is counted is small.

use hulse_model::varint;

/// Numbers one after the other.
#[derive(Default)]
pub struct VarintVec {
    bytes: Vec<u8>,
}

impl VarintVec {
    /// Adds one.
    pub fn push(&mut self, number: u64) {
        self.bytes.extend(varint::encode(number));
    }

    /// The one that begins at byte `at`, which is moved behind it; `None` after the last.
    pub fn next(&self, offset: &mut usize) -> Option<u64> {
        varint::decode(|| {
            let byte = self.bytes.get(*offset).copied();
            *offset += 1;
            byte
        })
    }

    /// Nothing more will come: room that was taken for more is given back.
    pub fn shrink_to_fit(&mut self) {
        self.bytes.shrink_to_fit();
    }
}
