//! Appending, reading, trimming.

use super::fixture::{Fixture, text};
use hulse_events::{LogReply, LogRequest, StoredEntry};
use hulse_model::Position;

fn texts(entries: &[StoredEntry]) -> Vec<String> {
    entries.iter().map(|entry| text(&entry.body)).collect()
}

pub(super) fn appends_complete_in_order_with_increasing_positions(fixture: &mut Fixture<'_>) {
    fixture.create_log();
    let positions = fixture.append(&["a", "b", "c", "d"]);
    assert!(positions.is_sorted_by(|a, b| a < b), "{positions:?}");
    let found: Vec<Position> = fixture
        .read_all()
        .into_iter()
        .map(|(position, _)| position)
        .collect();
    assert_eq!(found, positions);
}

pub(super) fn reads_respect_their_limits(fixture: &mut Fixture<'_>) {
    fixture.create_log();
    let at = fixture.append(&["aaaa", "bbbb", "cccc", "dddd"]);
    assert_eq!(
        texts(&fixture.read(at[1], at[2], 10, 1000)),
        ["bbbb", "cccc"],
        "up to and including `until`"
    );
    assert_eq!(
        texts(&fixture.read(at[0], at[3], 3, 1000)),
        ["aaaa", "bbbb", "cccc"],
        "entry limit"
    );
    assert_eq!(
        texts(&fixture.read(at[0], at[3], 10, 9)),
        ["aaaa", "bbbb"],
        "byte limit"
    );
    assert_eq!(
        texts(&fixture.read(at[0], at[3], 10, 1)),
        ["aaaa"],
        "at least one"
    );
    assert_eq!(
        texts(&fixture.read(at[3].after(), Position::LATEST, 10, 1000)),
        Vec::<String>::new(),
        "past the end"
    );
    assert_eq!(
        texts(&fixture.read(at[2], at[1], 10, 1000)),
        Vec::<String>::new(),
        "`until` before `from`"
    );
    assert_eq!(
        texts(&fixture.read(Position::EARLIEST, at[0], 10, 1000)),
        ["aaaa"],
        "the first existing one"
    );
}

pub(super) fn read_at_skips_missing_entries(fixture: &mut Fixture<'_>) {
    fixture.create_log();
    let at = fixture.append(&["a", "b", "c", "d"]);
    let nowhere = Position::new(at[3].ledger + 1000, 0);
    let requested = vec![at[3], at[0], nowhere, at[1], at[3].after(), at[0]];
    assert_eq!(texts(&fixture.read_at(requested)), ["a", "b", "d"]);
    assert_eq!(fixture.read_at(vec![]), []);
}

pub(super) fn reads_continue_across_ledgers(fixture: &mut Fixture<'_>) {
    fixture.create_log();
    let at = fixture.append_in_ledgers(&["a", "b", "c"]);
    let found = fixture.read_all();
    assert_eq!(
        found
            .iter()
            .map(|(position, _)| *position)
            .collect::<Vec<_>>(),
        at
    );
    assert_eq!(texts(&fixture.read_at(vec![at[0], at[2]])), ["a", "c"]);
}

pub(super) fn stored_entries_survive_a_crash(fixture: &mut Fixture<'_>) {
    fixture.create_log();
    let before = fixture.append(&["a", "b"]);
    fixture.logs.crash();
    let (entry_ranges, _) = fixture.reopen();
    assert_eq!(
        entry_ranges.last(),
        Some(&(before[1].ledger, before[1].entry))
    );
    let after = fixture.append(&["c"]);
    fixture.logs.crash();
    fixture.reopen();
    let expected: Vec<(Position, String)> = before
        .into_iter()
        .chain(after)
        .zip(["a", "b", "c"].map(str::to_owned))
        .collect();
    assert_eq!(fixture.read_all(), expected);
}

pub(super) fn trimming_removes_only_what_is_consumed(fixture: &mut Fixture<'_>) {
    fixture.create_log();
    let at = fixture.append_in_ledgers(&["a", "b", "c"]);
    assert!(
        at[1].ledger > at[0].ledger,
        "a reopened log starts a new ledger"
    );
    let reply = fixture.request(LogRequest::Trim {
        up_to: at[0],
        no_subscription: false,
    });
    let LogReply::Trimmed { first } = reply else {
        panic!("expected Trimmed: {reply:?}")
    };
    assert!(first > at[0] && first <= at[1], "{first}");
    assert_eq!(fixture.read_all().len(), 2);
    assert_eq!(
        texts(&fixture.read_at(at.clone())),
        ["b", "c"],
        "trimmed entries are skipped"
    );
    fixture.logs.crash();
    let (entry_ranges, _) = fixture.reopen();
    assert_eq!(
        entry_ranges.first().map(|(ledger, _)| *ledger),
        Some(at[1].ledger)
    );
}

pub(super) fn trim_now_always_gets_a_reply(fixture: &mut Fixture<'_>) {
    fixture.create_log();
    let at = fixture.append_in_ledgers(&["a", "b"]);
    let topic = fixture.topic.clone();
    for is_first in [true, false] {
        let op_id = fixture.new_op_id();
        let trim = LogRequest::TrimNow {
            op_id,
            up_to: at[0],
            ignore_retention: true,
            include_open_ledger: false,
        };
        fixture.logs.submit(&topic, trim);
        let mut replies = fixture.replies(if is_first { 2 } else { 1 });
        let result = Ok(());
        assert_eq!(replies.pop(), Some(LogReply::TrimDone { op_id, result }));
        assert_eq!(fixture.read_all().len(), 1);
    }
}
