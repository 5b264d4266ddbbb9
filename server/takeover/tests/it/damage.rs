//! Damaged and truncated nodes and ledgers.

use crate::cluster::{Cluster, PLAIN, RELEASES};
use bytes::Bytes;
use hulse_managed_ledger::formats::compressed::body;
use hulse_managed_ledger::formats::proto::{ManagedCursorInfo, ManagedLedgerInfo};
use hulse_model::paths::ledgers::ledger_path;
use hulse_takeover::Command::{Check, Run};
use hulse_takeover::FindingKind::{Refusal, Warning};

const TOPIC: &str = "persistent://t/kept/plain: ";

#[track_caller]
fn assert_refused(release: &str, texts: &[&str], damage: impl FnOnce(&mut Cluster)) {
    let mut cluster = Cluster::of(release);
    damage(&mut cluster);
    for command in [Check, Run] {
        cluster.assert_refuses(command, texts);
    }
}

fn first_ledger(cluster: &Cluster, log: &str) -> i64 {
    cluster.message::<ManagedLedgerInfo>(log).ledger_info[0].ledger_id()
}

#[test]
fn the_fixtures_have_all_four_compressions() {
    // The number of the codec is in the header's first field.
    let codecs = RELEASES.map(Cluster::of).map(|it| {
        [PLAIN, &format!("{PLAIN}/cumulative")]
            .map(|path| (it.get(path)[..2] == [0x47, 0x78]).then(|| it.get(path)[7]))
    });
    assert_eq!(codecs, [[Some(1), Some(2)], [Some(3), Some(4)]]);
}

#[test]
fn a_truncated_node_is_refused_with_its_topic() {
    for release in RELEASES {
        let original = Cluster::of(release);
        for path in [PLAIN.to_owned(), format!("{PLAIN}/cumulative")] {
            let value = original.get(&path);
            // The last bytes of a compressed stream may hold no data.
            let is_cut = |length: &usize| body(&value.slice(..*length)).ok() != body(&value).ok();
            for length in (0..value.len()).step_by(7).filter(is_cut) {
                let mut cluster = original.clone();
                cluster.set(&path, value.slice(..length));
                cluster.assert_refuses(Run, &[TOPIC]);
            }
        }
    }
}

#[test]
fn a_list_that_ends_between_two_ledgers_is_refused() {
    assert_refused(RELEASES[0], &[TOPIC, "truncated"], |it| {
        it.edit(PLAIN, |it: &mut ManagedLedgerInfo| {
            it.ledger_info.truncate(1)
        })
    });
}

#[test]
fn a_damaged_ledger_is_refused_with_its_topic() {
    let release = RELEASES[0];
    assert_refused(release, &[TOPIC, "does not exist"], |it| {
        it.delete_ledger(first_ledger(it, PLAIN)).unwrap()
    });
    assert_refused(release, &[TOPIC, "damaged metadata"], |it| {
        it.set(&ledger_path(first_ledger(it, PLAIN)), "nonsense")
    });
    assert_refused(release, &[TOPIC, "20 of its 21 entries"], |it| {
        it.edit(PLAIN, |it: &mut ManagedLedgerInfo| {
            it.ledger_info[0].entries = Some(21)
        })
    });
    let cursor = |it: &Cluster| {
        it.message::<ManagedCursorInfo>(&format!("{PLAIN}/cumulative"))
            .cursors_ledger_id()
    };
    assert_refused(release, &[TOPIC, "the cursor cumulative"], |it| {
        it.delete_ledger(cursor(it)).unwrap()
    });
    assert_refused(
        release,
        &[TOPIC, "the cursor cumulative", "damaged"],
        |it| {
            it.entries
                .get_mut(&cursor(it))
                .unwrap()
                .push(Bytes::from_static(&[8]))
        },
    );

    let mut cluster = Cluster::of(release);
    cluster
        .entries
        .get_mut(&first_ledger(&cluster, PLAIN))
        .unwrap()
        .pop();
    cluster.assert_refuses(Check, &[TOPIC, "cannot read entry"]);
}

#[test]
fn damaged_policies_schemas_and_system_topics_are_refused_by_name() {
    let release = RELEASES[0];
    assert_refused(release, &["t/kept: its policies are damaged"], |it| {
        it.set("/admin/policies/t/kept", "{\"bundles\"")
    });
    assert_refused(release, &["persistent://t/policies/p0: its schema"], |it| {
        it.set(
            "/schemas/t/policies/p0",
            it.get("/schemas/t/policies/p0").slice(..9),
        )
    });
    for log in [
        "t/policies/persistent/__change_events",
        "t/kept/persistent/__transaction_buffer_snapshot",
    ] {
        assert_refused(release, &[&log.replace("/persistent", "")], |it| {
            let list: ManagedLedgerInfo = it.message(&format!("/managed-ledgers/{log}"));
            for body in list
                .ledger_info
                .iter()
                .map(|it| it.ledger_id())
                .flat_map(|ledger| it.entries.get(&ledger).map(|it| (ledger, it.len())))
                .collect::<Vec<_>>()
            {
                it.entries
                    .get_mut(&body.0)
                    .unwrap()
                    .iter_mut()
                    .for_each(|it| it.truncate(it.len() - 3));
            }
        });
    }
}

#[test]
fn an_outage_is_not_reported_as_damage() {
    assert_refused(RELEASES[1], &[TOPIC, "repeat when all bookies run"], |it| {
        it.are_bookies_down = true
    });
}

#[test]
fn a_missing_ledger_is_only_a_warning_if_brokers_may_skip_it() {
    let mut cluster = Cluster::of(RELEASES[0]);
    for listed in cluster.message::<ManagedLedgerInfo>(PLAIN).ledger_info {
        cluster.delete_ledger(listed.ledger_id()).unwrap();
    }
    cluster.edit_json("/admin/policies/t/kept", |it| {
        it["message_ttl_in_seconds"] = 1.into()
    });
    cluster.settings.topics.skip_unreadable_entries = true;
    let warnings = cluster.run(Run).all(Warning);
    assert!(
        warnings
            .iter()
            .any(|it| it.starts_with(TOPIC) && it.contains("readers skip it")),
        "{warnings:?}"
    );
}

/// No value may cause a panic, or an error without a subject.
#[test]
fn brokers_that_may_skip_missing_ledgers_let_a_takeover_pass_any_of_a_topic() {
    let mut original = Cluster::of(RELEASES[0]);
    original.settings.topics.skip_unreadable_entries = true;
    let mut refusals = Vec::new();
    for &ledger in original.entries.keys() {
        let mut cluster = original.clone();
        cluster.delete_ledger(ledger).unwrap();
        refusals.extend(cluster.try_run(Run).all(Refusal));
    }
    // Without their schema, the policies and aborted transactions in a system topic are unknown.
    refusals.retain(|text| !(text.contains("/__") && text.contains("of its schema")));
    assert_eq!(refusals, [""; 0]);
}

#[test]
fn any_flipped_bit_is_accepted_or_refused() {
    let rng = &mut fastrand::Rng::with_seed(1);
    for release in RELEASES {
        let mut original = Cluster::of(release);
        for path in original
            .nodes()
            .keys()
            .filter(|it| it.starts_with("/managed-ledgers"))
        {
            original.set(path, body(&original.get(path)).unwrap());
        }
        for _ in 0..40 {
            let mut cluster = original.clone();
            let mut flip = |value: &Bytes| {
                let mut value = value.to_vec();
                if !value.is_empty() && rng.u8(..20) == 0 {
                    let at = rng.usize(..value.len());
                    value[at] ^= 1 << rng.u8(..8);
                }
                Bytes::from(value)
            };
            for (path, value) in original.nodes() {
                cluster.set(&path, flip(&value));
            }
            cluster
                .entries
                .values_mut()
                .flatten()
                .for_each(|it| *it = flip(it));
            let (before, outcome) = (cluster.nodes(), cluster.try_run(Run));
            assert_eq!(outcome.result.as_ref().err(), None);
            assert!(outcome.all(Refusal).is_empty() || cluster.nodes() == before);
        }
    }
}
