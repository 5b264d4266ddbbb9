use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use hulse_bookkeeper_wire::{Status, metadata};
use hulse_model::ledger::Quorum;
use hulse_model::paths::ledgers::ledger_path;

use super::fixture::{Cluster, wait_until};
use crate::bookies::Bookies;
use crate::decommission::{self, Progress};
use crate::{Error, rebuild};

async fn decommission(cluster: &Cluster, id: &str) -> Result<Vec<Progress>, Error> {
    let mut reports = Vec::new();
    let mut report = |progress| reports.push(progress);
    decommission::run(&cluster.store, &cluster.settings, id, &mut report).await?;
    Ok(reports)
}

/// Makes `b0` the only bookie of a ledger.
fn write_single_copy(cluster: &Cluster, ledger: i64) {
    cluster.write_closed(ledger, &[(&[0, 1], 5)]);
    cluster.bookie(1).model.retain_ledgers(|id| id != ledger);
    let mut stored = cluster.metadata(ledger);
    (stored.ensemble_size, stored.quorum_size) = (1, 1);
    stored.ack_quorum_size = Some(1);
    stored.segment[0].ensemble_member.truncate(1);
    let single = Quorum {
        ensemble: 1,
        write: 1,
        ack: 1,
    };
    assert_eq!(metadata::quorum(&stored), single);
    (cluster.keys).set(&ledger_path(ledger), Some(metadata::encode(&stored)));
}

#[tokio::test]
async fn a_running_bookie_hands_over_even_single_copies() {
    let cluster = Cluster::start(3).await;
    cluster.write_open(1, &[(&[0, 1], 5)]);
    write_single_copy(&cluster, 2);
    cluster.register(0, "available/readonly");
    let reports = decommission(&cluster, "b0").await.unwrap();
    let reports: Vec<_> = reports.iter().map(|it| (it.moved, it.remaining)).collect();
    assert_eq!(reports, [(0, 2), (1, 1), (2, 0), (2, 0)]);
    assert_eq!(cluster.entries(2, 1).len(), 5);
    assert_eq!(cluster.entries(1, 2).len() + cluster.entries(2, 2).len(), 5);
    cluster.deregister(0);
    assert_eq!(Bookies::read(&cluster.store).await.unwrap().get("b0"), None);
}

#[tokio::test]
async fn a_bookie_keeps_its_cookie_while_a_ledger_names_it() {
    let old_format = "BookieMetadataFormatVersion\t2\nsegment { ensembleMember: \"b0\" }";
    for (is_old, cause) in [(false, "b0 is not registered"), (true, "only version 3")] {
        let cluster = Cluster::start(3).await;
        write_single_copy(&cluster, 1);
        if is_old {
            cluster.keys.set(&ledger_path(1), Some(old_format.into()));
        }
        cluster.destroy(0);
        let error = decommission(&cluster, "b0").await.unwrap_err().to_string();
        assert!(error.contains("1 ledgers cannot be moved"), "{error}");
        assert!(error.contains(cause), "{error}");
        assert!(cluster.keys.get("/ledgers/cookies/b0").is_some());
        assert_eq!(decommission::cancel(&cluster.store, "b0").await, Ok(true));
        assert_eq!(decommission::cancel(&cluster.store, "b0").await, Ok(false));
    }
}

#[tokio::test]
async fn a_read_only_bookie_is_no_replacement() {
    let cluster = Cluster::start(3).await;
    cluster.write_closed(1, &[(&[0, 1], 5)]);
    cluster.register(1, "available/readonly");
    let before = Bookies::read(&cluster.store).await;
    for (id, ledger) in [("b0", "ledger 1"), ("b2", "a new ledger")] {
        let error = decommission(&cluster, id).await.unwrap_err().to_string();
        assert!(
            error.contains(&format!("{ledger} needs 2 bookies, but only 1")),
            "{error}"
        );
    }
    assert_eq!(Bookies::read(&cluster.store).await, before);
}

#[tokio::test]
async fn a_failed_decommissioning_makes_its_bookie_writable_again() {
    let cluster = Cluster::start(3).await;
    let unmovable = "BookieMetadataFormatVersion\t2\nsegment { ensembleMember: \"b0\" }";
    cluster.keys.set(&ledger_path(1), Some(unmovable.into()));
    let key = crate::bookies::decommissioning_path(&cluster.store, "b0");
    let obey = async {
        while cluster.keys.get(&key).is_none() {
            tokio::task::yield_now().await;
        }
        cluster.register(0, "available/readonly");
    };
    let error = tokio::join!(decommission(&cluster, "b0"), obey)
        .0
        .unwrap_err();
    assert!(error.to_string().contains("cannot be moved"), "{error}");
    assert_eq!(cluster.keys.get(&key), None);
}

#[tokio::test]
async fn a_decommissioning_ends_when_the_cluster_is_suspended() {
    let cluster = Cluster::start(3).await;
    cluster.write_closed(1, &[(&[0, 1], 5)]);
    cluster.deregister(0);
    let suspension = crate::restore::suspend(&cluster.store, "test", None);
    suspension.await.unwrap();
    let error = decommission(&cluster, "b0").await.unwrap_err();
    assert!(error.to_string().contains("accept-restore"), "{error}");
    assert_eq!(cluster.ensembles(1), "b0 b1");
}

#[tokio::test]
async fn impossible_requests_are_refused_and_change_nothing() {
    let mut cluster = Cluster::start(3).await;
    cluster.settings.request_timeout = cluster.settings.retry_delay;
    cluster.write_closed(1, &[(&[0, 1], 5)]);
    cluster.destroy(2);
    let before = Bookies::read(&cluster.store).await;
    let error = decommission(&cluster, "b0").await.unwrap_err().to_string();
    assert!(error.contains("needs 2 bookies, but only 1"), "{error}");
    let error = decommission(&cluster, "b0/..")
        .await
        .unwrap_err()
        .to_string();
    assert!(error.contains("the bookies are: b0, b1, b2"), "{error}");
    let error = rebuild::allow(&cluster.store, "b0").await.unwrap_err();
    assert!(error.to_string().contains("b0 is registered"), "{error}");
    assert_eq!(Bookies::read(&cluster.store).await, before);

    cluster.register(2, "available");
    let before = Bookies::read(&cluster.store).await;
    let error = decommission(&cluster, "b0").await.unwrap_err().to_string();
    assert!(error.contains("b0 is still writable"), "{error}");
    assert_eq!(Bookies::read(&cluster.store).await, before);
}

#[tokio::test]
async fn a_burst_of_changes_does_not_put_a_rebuild_off() {
    let cluster = Cluster::start(2).await;
    cluster.write_closed(1, &[(&[0, 1], 5)]);
    cluster.bookie(0).model.retain_ledgers(|_| false);
    let refusals = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&refusals);
    cluster.bookie(1).hook = Some(Box::new(move |_| {
        counted.fetch_add(1, Ordering::Relaxed);
        Some(Status::READ_ONLY)
    }));
    let (store, settings) = (&cluster.store, &cluster.settings);
    let rebuild = rebuild::Rebuild::new(store, settings, "b0", &Arc::default()).await;
    tokio::spawn(rebuild.unwrap().run(vec![1], |_| {}));
    // Each change ends a wait. Doubled each time, the next one would take minutes.
    for _ in 0..30 {
        refusals.store(0, Ordering::Relaxed);
        cluster.register(0, "available");
        wait_until(async || refusals.load(Ordering::Relaxed) > 0).await;
    }
    refusals.store(0, Ordering::Relaxed);
    wait_until(async || refusals.load(Ordering::Relaxed) > 20).await;
    cluster.bookie(1).hook = None;
    wait_until(async || cluster.entries(0, 1).len() == 5).await;
}
