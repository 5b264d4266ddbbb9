use super::*;
use hulse_metadata_store::Expect;

/// Adds a batch for each word: a read of the path, or its deletion after `-`. Returns those that pass.
fn add(group: &mut GroupCommit, words: &str, now: Instant) -> String {
    let batches = words.split(' ').map(|word| -> Batch {
        let (op_id, path, expect) = (0, word.replace('-', ""), Expect::Anything);
        let request = match word.starts_with('-') {
            true => MetadataRequest::Delete {
                op_id,
                path,
                expect,
            },
            false => MetadataRequest::Get { op_id, path },
        };
        (vec![request], Box::new(drop))
    });
    paths(&group.add(batches, now))
}

fn paths(batches: &[Batch]) -> String {
    Vec::from_iter(batches.iter().map(|it| it.0[0].path())).join(" ")
}

#[test]
fn a_read_passes_only_writes_to_other_paths() {
    for (read, passes) in [
        ("/a/c", true),
        ("/a/b", false),
        ("/a", false),
        ("/a/b0001", false),
    ] {
        let (mut group, now) = (GroupCommit::default(), Instant::now());
        assert_eq!(add(&mut group, "/a/b -/a/b", now), "/a/b");
        let (passed, committed) = (add(&mut group, read, now), paths(&group.take()));
        match passes {
            true => assert_eq!([passed, committed], [read, "/a/b"]),
            false => assert_eq!([passed, committed], ["", &format!("/a/b {read}")]),
        }
    }
}

#[test]
fn a_write_waits_only_beside_others_and_within_limits() {
    let (mut group, now) = (GroupCommit::default(), Instant::now());
    add(&mut group, "/a", now);
    assert_eq!(group.deadline(), None);
    add(&mut group, "-/a", now);
    assert_eq!(group.deadline(), Some(now));
    add(&mut group, "/b", now);
    assert_eq!(group.deadline(), Some(now + QUIET));
    add(&mut group, "/b", now + DELAY_MAX);
    assert_eq!(group.deadline(), Some(now + DELAY_MAX));
    add(&mut group, &["-/a"; REQUESTS_MAX].join(" "), now);
    assert_eq!(group.deadline(), Some(now));
}
