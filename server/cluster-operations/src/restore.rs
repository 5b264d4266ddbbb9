//! `hulse cluster accept-restore`: says what a restore has lost, and resumes the cluster.

use super::references::{Kind, References};
use super::roll_forward::{self, Plan};
use super::{Report, ledger_name, subject};
use super::{hold, new_replicators, partitions, reconcile};
use crate::new_topics::{self, NewTopics};
use hulse_auto_recovery::restore::{self, Loss, Lost, Notes};
use hulse_auto_recovery::{Error, Settings, Store, ledger, marks};
use hulse_events::{CursorRole, transactions};
use hulse_managed_ledger::formats::label::Label;
use hulse_model::{TopicName, paths};
use hulse_resources::hold::Hold;
use serde_json::{Value, json};
use std::collections::BTreeSet;

const SILENT_BOOKIES: &str = "Start them. If they are lost, or were decommissioned after the backup, \
                              name them with --lost, or use --force";

const UNNAMED_LOSSES: &str = "MORE MAY BE LOST: a ledger that only the silent bookies have is known only if the \
                              next ledger of its topic is left. So any topic may lack its latest messages, and more \
                              before a ledger that is listed as missing";

const EMPTY_OR_LOST: &str = "LOST if the silent bookies have it. Otherwise it never had an entry, or was \
                             deleted or offloaded after the backup";

const EARLIER_PARTITIONS: &str = "these partitions are as in the backup, while others of their topic were \
                                  created again. If the whole topic was, they have its deleted messages, \
                                  perhaps under the wrong schema: remove those with 'hulse topics truncate'";

const NEWER_SETTINGS: &str = "set their own policies and permissions again. Before consumers start, create any \
                              subscription that had no stored ack, at the earliest position";

const SEPARATE_CONFIGURATION: &str = "this store has no partition counts. If the configuration store was restored \
                                      too, the acceptance needs --configuration-store";

/// How to accept a restore.
#[derive(Clone, Copy, Debug, Default)]
pub struct Options<'a> {
    /// Only report.
    pub dry_run: bool,
    /// Go on even if bookies do not answer.
    pub force: bool,
    /// Go on if only these do not.
    pub lost: &'a [String],
}

/// Runs the command. `pulsar` is the store of the topics.
pub async fn run(
    [store, pulsar]: [&Store; 2],
    settings: &Settings,
    options: Options<'_>,
) -> Result<Report, Error> {
    let evidence = restore::evidence(store).await?;
    if evidence.is_none() && !options.dry_run {
        let text = "the cluster is not suspended. If a backup was restored, run \
                    'hulse cluster begin-restore' first";
        return Err(Error::Failed(text.to_owned()));
    }
    let is_about = |failure: &String, id: &String| {
        let rest = failure.strip_prefix(id);
        rest.is_some_and(|it| it.starts_with(": ") || it.starts_with(' '))
    };
    let is_lost =
        |failure: &String| options.force || options.lost.iter().any(|id| is_about(failure, id));
    let gives_up = |failures: &[String]| match failures.iter().all(is_lost) {
        false if !options.dry_run => Err(Error::Failed(format!(
            "not all bookies answer ({}). {SILENT_BOOKIES}",
            failures.join("; ")
        ))),
        are_lost => Ok(are_lost),
    };
    let mut references = References::read(pulsar).await?;
    let referred = references.ledgers();
    let is_wanted =
        |ledger, label: &str, is_current| match label.starts_with(reconcile::SCHEMA_LABEL) {
            true => !referred.contains(&ledger),
            false => {
                roll_forward::target(pulsar, &references, (ledger, label), is_current).is_some()
                    || is_current
                        && Label::parse(label).is_some_and(|label| {
                            new_topics::is_candidate(pulsar, &references, ledger, &label)
                        })
            }
        };
    let mut survey = restore::survey(store, settings, options.dry_run, is_wanted, gives_up).await?;
    let new_topics = NewTopics::find(pulsar, &mut references, &survey);
    let (listed, plan) = (
        ledger::ids(store).await?,
        Plan::new(pulsar, &references, &survey),
    );
    let (stores, is_dry_run) = ([store, pulsar], options.dry_run);
    let mut kept = reconcile::keep_newer_schemas(
        stores,
        &survey,
        &references,
        &new_topics,
        &listed,
        is_dry_run,
    )
    .await?;
    kept.extend(plan.kept());
    kept.retain(|it| survey.salvage.contains_key(it));
    let may_have_transactions = !survey.unlisted_bookies.is_empty()
        || references
            .of_kind(Kind::Topic)
            .any(|(path, _)| reconcile::is_coordinator(path))
        || survey
            .lost
            .iter()
            .any(|it| it.label.contains(transactions::CURSOR_NAME));
    survey.lost.retain_mut(|it| {
        let Some(salvage) = survey
            .salvage
            .get(&it.ledger)
            .filter(|_| it.loss == Loss::Newer && kept.contains(&it.ledger))
        else {
            return true;
        };
        (it.loss, it.entries) = (
            Loss::Shortened,
            it.entries.map(|all| all - salvage.end.entries),
        );
        it.entries > Some(0)
    });
    for hole in plan.holes(&survey) {
        // Its successor knows better how many entries it had.
        survey
            .lost
            .retain(|lost| lost.ledger != hole.ledger || lost.loss != Loss::Shortened);
        survey.lost.push(hole);
    }
    // BookKeeper's metadata may be in another store, which was not restored or from a later backup.
    let mut missing = references.missing(stores, &listed).await?;
    // An open ledger that was deleted looks empty. Any other is so only briefly.
    let topics = references.of_kind(Kind::Topic);
    let unusable = survey.unusable();
    for (path, ledgers) in references.of_kind(Kind::Cursor).chain(topics) {
        let emptied = ledgers
            .iter()
            .filter(|it| survey.empty.contains(it) && !unusable.contains(it));
        missing.extend(emptied.map(|ledger| (*ledger, path.to_owned())));
    }
    missing.sort_unstable();
    missing.dedup();
    survey
        .lost
        .extend(missing.into_iter().map(|(ledger, label)| Lost {
            ledger,
            label,
            loss: Loss::Deleted,
            entries: None,
        }));
    let reported = BTreeSet::from_iter(survey.lost.iter().map(|lost| lost.ledger));
    let replaced = new_topics.replaced_ledgers();
    survey
        .lost
        .extend(replaced.filter(|lost| !reported.contains(&lost.ledger)));
    // Bookies keep a ledger for a while after its deletion, so it can look newer.
    let was_deleted = |it: &Lost| {
        it.loss == Loss::Newer
            && listed.binary_search(&it.ledger).is_err()
            && references.has_replaced(pulsar, it.ledger, &it.label)
    };
    let lost = survey
        .lost
        .iter()
        .filter(|it| !plan.replaces(it.ledger) && !is_derived(&it.label) && !was_deleted(it));
    let lost = lost.map(|it| {
        let (kind, mut message) = describe(it);
        if it.loss == Loss::Deleted && survey.may_lack_newer && survey.empty.contains(&it.ledger) {
            message = EMPTY_OR_LOST.to_owned();
        }
        json!({"id": it.ledger, "label": subject(&it.label), "kind": kind, "entries": it.entries, "message": message})
    });
    let kept = kept.iter().map(|id| {
        let salvage = &survey.salvage[id];
        json!({"id": id, "label": subject(&salvage.label), "entries": salvage.end.entries})
    });
    let (mut all_lost, mut all_kept) = (
        Notes::read(store, "lost").await?,
        Notes::read(store, "kept").await?,
    );
    all_lost
        .add(store, Vec::from_iter(lost), is_dry_run)
        .await?;
    all_kept
        .add(store, Vec::from_iter(kept), is_dry_run)
        .await?;
    let mut all_new = Notes::read(store, "topics").await?;
    let added = new_topics.added();
    let added = added.map(|(topic, ledger)| {
        let earlier = new_topics.earlier_partitions(topic);
        json!({"id": ledger, "topic": topic.base(), "earlierPartitions": earlier})
    });
    all_new
        .add(store, Vec::from_iter(added), is_dry_run)
        .await?;
    let newer_topics = NewerTopics::describe(pulsar, all_new.all()).await?;
    let mut next_ledger = None;
    if !options.dry_run {
        new_topics.apply(stores).await?;
        partitions::complete(pulsar, &references, &plan, &survey).await?;
        new_replicators::create(pulsar, &references, &plan).await?;
        reconcile::mark_topics(pulsar, &references, may_have_transactions, |path| {
            plan.extends(path)
        })
        .await?;
        plan.apply(stores, &survey, hulse_model::WallTime(marks::now_ms()))
            .await?;
        new_topics::record_lost_names(pulsar, &references, &survey).await?;
        reconcile::remove_lost(stores, &survey, &references).await?;
        hold::begin(pulsar, &references).await?;
        next_ledger = Some(restore::accept(store, &survey).await?);
    }

    let (lost, kept) = (all_lost.all(), all_kept.all());
    let mut lines = Vec::from_iter(
        evidence
            .iter()
            .map(|it| format!("the cluster was suspended: {it}")),
    );
    if !kept.is_empty() {
        lines.push(format!(
            "kept ledgers that are newer than the backup: {}",
            kept.len()
        ));
    }
    lines.extend(newer_topics.lines());
    lines.push(format!("affected ledgers: {}", lost.len()));
    lines.extend(lost.iter().map(line));
    if survey.may_lack_newer {
        lines.push(UNNAMED_LOSSES.to_owned());
    }
    let unlisted = survey.unlisted_bookies.iter();
    lines.extend(unlisted.map(|bookie| format!("{bookie} cannot list its newer ledgers")));
    lines.extend((survey.failures.iter()).map(|reason| format!("not examined: {reason}")));
    let needless = options
        .lost
        .iter()
        .filter(|id| !survey.failures.iter().any(|it| is_about(it, id)));
    lines.extend(
        needless.map(|id| {
            format!("--lost {id} has no effect: it answers, or is no bookie of the backup")
        }),
    );
    if !survey.failures.iter().all(is_lost) {
        lines.push(format!(
            "without --dry-run, these bookies prevent the acceptance. {SILENT_BOOKIES}"
        ));
    }
    lines.push(match next_ledger {
        Some(next) => format!(
            "the restore is accepted: the cluster resumes with ledger {next}, and the bookies \
             delete the ledgers that the metadata lacks"
        ),
        None => "nothing was changed, and the ends of open ledgers were not examined".to_owned(),
    });
    if next_ledger.is_some() {
        lines.push(format!(
            "ALL TOPICS KEEP ALL DATA until you have checked the backup's retention, TTL and quotas, and run '{}'",
            Hold::Restore.command()
        ));
    }
    let json = json!({
        "accepted": next_ledger.is_some(),
        "evidence": evidence,
        "ledgers": lost,
        "kept": kept,
        "newerTopics": newer_topics.names,
        "earlierPartitions": newer_topics.earlier_partitions,
        "missingNamespaces": newer_topics.missing_namespaces,
        "mayLackNewerLedgers": survey.may_lack_newer,
        "unlistedBookies": survey.unlisted_bookies,
        "failedBookies": survey.failures,
        "nextLedgerId": next_ledger,
    });
    Ok(Report {
        lines,
        json,
        is_success: true,
    })
}

/// What the report says about the topics that are newer than the backup, or have newer partitions.
struct NewerTopics {
    names: BTreeSet<String>,
    /// See [`NewTopics::earlier_partitions`].
    earlier_partitions: BTreeSet<String>,
    /// Their policies and permissions are unknown, so only an operator can create them.
    missing_namespaces: BTreeSet<String>,
    has_configuration: bool,
}

impl NewerTopics {
    async fn describe(pulsar: &Store, notes: &[Value]) -> Result<NewerTopics, Error> {
        let names = notes.iter().filter_map(|note| note["topic"].as_str());
        let mut topics = Vec::from_iter(names.flat_map(TopicName::parse));
        topics.retain(|topic| topic.as_str() != transactions::COORDINATOR_TOPIC);
        let has_configuration = partitions::has_configuration(pulsar).await?;
        let mut missing_namespaces = BTreeSet::new();
        for namespace in BTreeSet::from_iter(topics.iter().map(TopicName::namespace)) {
            let path = pulsar.pulsar_path(&paths::policies(namespace));
            if has_configuration && pulsar.get(&path).await?.is_none() {
                missing_namespaces.insert(namespace.to_string());
            }
        }
        let earlier = notes
            .iter()
            .filter_map(|note| note["earlierPartitions"].as_array())
            .flatten();
        Ok(NewerTopics {
            earlier_partitions: earlier
                .filter_map(Value::as_str)
                .map(str::to_owned)
                .collect(),
            names: topics.iter().map(TopicName::to_string).collect(),
            missing_namespaces,
            has_configuration,
        })
    }

    fn lines(&self) -> Vec<String> {
        if self.names.is_empty() {
            return Vec::new();
        }
        let mut lines = vec![format!(
            "kept topics that are newer than the backup, or have newer partitions: {}",
            self.names.len()
        )];
        lines.extend(self.names.iter().map(|name| format!("  {name}")));
        lines.push(NEWER_SETTINGS.to_owned());
        if !self.earlier_partitions.is_empty() {
            lines.push(EARLIER_PARTITIONS.to_owned());
            let partitions = self.earlier_partitions.iter();
            lines.extend(partitions.map(|name| format!("  {name}")));
        }
        for namespace in &self.missing_namespaces {
            lines.push(format!(
                "CREATE THE NAMESPACE {namespace} with its policies: the backup lacks it, and its topics are kept"
            ));
        }
        if !self.has_configuration {
            lines.push(SEPARATE_CONFIGURATION.to_owned());
        }
        lines
    }
}

fn line(lost: &Value) -> String {
    let text = |field| lost[field].as_str().unwrap_or_default();
    let name = ledger_name(lost["id"].as_i64().unwrap_or(-1), text("label"));
    let entries = lost["entries"].as_i64();
    let entries = entries.map_or(String::new(), |count| format!("{count} entries, "));
    format!("  {name}: {entries}{}", text("message"))
}

/// Whether this is the label of a cursor that is rebuilt from the entries.
fn is_derived(label: &str) -> bool {
    let cursor = subject(label).rsplit([' ', '/']).next();
    !is_entries(label) && cursor.is_some_and(|name| CursorRole::of(name).is_derived())
}

/// A name for programs, and a text.
fn describe(lost: &Lost) -> (&'static str, String) {
    let (kind, text) = match &lost.loss {
        Loss::Newer => ("newer", "lost: written after the backup"),
        Loss::Deleted if is_entries(&lost.label) && lost.entries.is_none() => (
            "deleted",
            "skipped: deleted after the backup, unless it never had an entry. If it was offloaded, its topic finds it in the object store",
        ),
        Loss::Deleted if is_entries(&lost.label) => (
            "deleted",
            "skipped: deleted after the backup. If it was offloaded, its topic finds it in the object store",
        ),
        Loss::Deleted => ("deleted", "skipped: deleted after the backup"),
        Loss::Reused => ("reused", "lost: created after the restore with a used id"),
        Loss::Shortened if lost.label.starts_with("compactedTopic ") => (
            "shortened",
            "lost, and with them the whole compacted view and the keys that only it had",
        ),
        Loss::Shortened => (
            "shortened",
            "lost from its end, which moves before the first entry that no bookie has",
        ),
        Loss::Missing => (
            "missing",
            "missing: only silent bookies can have it, unless it was deleted or offloaded after the backup",
        ),
        Loss::EndUnknown => (
            "endUnknown",
            "its last entries may be lost: its bookies are down or have an older or a new disk",
        ),
        Loss::StillOpen(reason) => return ("stillOpen", format!("stays open for now: {reason}")),
    };
    (kind, text.to_owned())
}

/// Whether a label, or the key that has stood in for it, is that of a topic's entries.
fn is_entries(label: &str) -> bool {
    match label.find(paths::MANAGED_LEDGERS) {
        Some(at) => label[at..].matches('/').count() == 5,
        None => label.starts_with("managed-ledger ") && !label.contains(", cursor "),
    }
}
