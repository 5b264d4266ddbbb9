//! A pin explains a finding only after its event, and only for that event's messages.

use super::*;

impl History {
    /// What explains each finding.
    fn explanations(&mut self) -> Vec<Option<&'static str>> {
        let findings = self.0.take_findings().into_iter();
        findings
            .map(|finding| finding.known.map(|known| known.name))
            .collect()
    }
}

#[test]
fn an_unload_stores_no_ack_that_the_library_has_withheld() {
    for is_sent in [false, true] {
        let mut history = History::with_backlog(0);
        let (message, session) = (history.store(PLAIN), history.attach());
        history.next().process(&session, &[message]);
        if is_sent {
            history
                .next()
                .acknowledge(&session, &[message], None, false);
        }
        history.wait(Duration::from_secs(1));
        let now = history.next().now();
        history.next().see_unload(0, 0, now);
        let mut next = history.attach();
        assert_eq!(
            history.deliver(&mut next, message).len(),
            usize::from(is_sent)
        );
    }
}

#[test]
fn a_deletion_explains_a_missing_schema_but_not_another_one() {
    let mut history = History::with_backlog(1);
    let see = |history: &mut History, fault| {
        history
            .next()
            .see_schema_fault(0, 0, Path::Direct, fault, Duration::ZERO);
        history.explanations()
    };
    assert_eq!(see(&mut history, SchemaFault::NotFound), [None]);
    history.change(Scope::topic(0, 0), Effect::SchemaDeletion, Answer::Done);
    assert_eq!(see(&mut history, SchemaFault::NotFound), []);
    assert_eq!(see(&mut history, SchemaFault::Other), [None]);
}

#[test]
fn nothing_explains_an_old_value_or_a_deleted_key_in_a_live_table() {
    let mut history = History::new(SubscriptionKind::Table);
    let [old, new] = [PLAIN; 2].map(|content| history.store(content));
    history.next().check_live_table(0, LOG, &[old], &[new]);
    assert_eq!(history.explanations(), [None]);
    history.store(Content { bytes: 0, ..PLAIN });
    history.next().check_live_table(0, LOG, &[old, new], &[]);
    assert_eq!(history.explanations(), [None]);
}
