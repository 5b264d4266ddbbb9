//! The delayed messages that an operator has made due. They are stored as cursor properties, each
//! named by a position: with the value 1 for all messages up to there, and 0 for one.

use hulse_cursor::Cursor;
use hulse_events::CursorProperty;
use hulse_model::Position;
use std::collections::BTreeSet;

const PREFIX: &str = CursorProperty::Released.key();

/// The most unacknowledged messages that are released one by one.
const SINGLE_MAX: usize = 1000;

#[derive(Debug, Default)]
pub(super) struct Releases {
    all_to: Option<Position>,
    /// All are after `all_to`.
    single: BTreeSet<Position>,
}

impl Releases {
    pub fn of(cursor: &Cursor) -> Releases {
        let mut releases = Releases::default();
        let position = |name: &str| {
            let (ledger, entry) = name.strip_prefix(PREFIX)?.split_once(':')?;
            Some(Position::new(ledger.parse().ok()?, entry.parse().ok()?))
        };
        for (name, value) in cursor.properties() {
            match value {
                0 => releases.single.extend(position(name)),
                _ => releases.all_to = releases.all_to.max(position(name)),
            }
        }
        releases
    }

    pub fn contains(&self, position: Position) -> bool {
        Some(position) <= self.all_to || self.single.contains(&position)
    }

    /// All messages up to here are released.
    pub fn all_to(&self) -> Position {
        self.all_to.unwrap_or(Position::EARLIEST)
    }

    /// The later ones that are released, from a position on.
    pub fn single(&self, from: Position) -> impl Iterator<Item = Position> {
        self.single.range(from..).copied()
    }

    pub fn add_all(&mut self, up_to: Position, cursor: &mut Cursor) {
        self.forget(Position::LATEST, cursor);
        self.all_to = Some(up_to);
        store(up_to, Some(1), cursor);
    }

    pub fn add(&mut self, position: Position, cursor: &mut Cursor) -> Result<(), String> {
        for acked in Vec::from_iter(
            self.single
                .extract_if(.., |released| cursor.is_acked(*released)),
        ) {
            store(acked, None, cursor);
        }
        if self.contains(position) {
            return Ok(());
        }
        if self.single.len() >= SINGLE_MAX {
            return Err(format!(
                "{SINGLE_MAX} released messages are not acknowledged yet; release all, or wait for the consumers"
            ));
        }
        self.single.insert(position);
        store(position, Some(0), cursor);
        Ok(())
    }

    /// Drops the releases that end at or before a position.
    pub fn forget(&mut self, up_to: Position, cursor: &mut Cursor) {
        let all = self.all_to.take_if(|all_to| *all_to <= up_to);
        for position in self.single.extract_if(..=up_to, |_| true).chain(all) {
            store(position, None, cursor);
        }
    }
}

fn store(position: Position, value: Option<i64>, cursor: &mut Cursor) {
    cursor.set_property(&format!("{PREFIX}{position}"), value);
}
