use super::*;

fn at(millis: u64) -> Instant {
    Instant(0).after(Duration::from_millis(millis))
}

/// The entries that are kept.
fn admit(intake: &mut Intake, entries: &[i64], has_room: bool) -> Vec<i64> {
    let room = if has_room { Room::Free } else { Room::Full };
    let admit = |entry: &i64| intake.admit(at(0), (Position::new(1, *entry), 10), None, room);
    entries.iter().copied().filter(admit).collect()
}

#[test]
fn an_ordered_subscription_continues_exactly_at_the_first_dropped_entry() {
    let intake = &mut Intake::of(SubscriptionType::Exclusive, true, false);
    assert_eq!(admit(intake, &[0, 1, 2], true), [0, 1, 2]);
    assert!(admit(intake, &[3], false).is_empty());
    assert!(admit(intake, &[4], true).is_empty());
    assert_eq!(intake.recover(at(100), 0, false), None);
    assert_eq!(intake.recover(at(200), 0, false), Some(Recovery::Rewind));
    assert_eq!(admit(intake, &[1, 2, 3, 4, 5], true), [3, 4, 5]);
    assert!(!intake.needs_recovery());
}

#[test]
fn a_read_that_was_under_way_makes_apache_pulsar_go_back_again() {
    for has_epochs in [false, true] {
        let intake = &mut Intake::of(SubscriptionType::Exclusive, true, false);
        admit(intake, &[0, 1, 2, 3], true);
        intake.rewind(at(0));
        match has_epochs {
            true => intake.observe_outdated(at(0)),
            false => assert!(admit(intake, &[4], true).is_empty()),
        }
        assert!(admit(intake, &[1, 5], true).is_empty());
        assert_eq!(intake.recover(at(200), 0, true), Some(Recovery::Rewind));
        assert_eq!(admit(intake, &[1, 2], true), [1, 2]);
    }
}

#[test]
fn what_a_transaction_held_is_not_skipped_as_a_repeat() {
    let intake = &mut Intake::of(SubscriptionType::Exclusive, true, true);
    admit(intake, &[0, 1, 3], true);
    admit(intake, &[4], false);
    intake.expect_again(Position::new(1, 0));
    assert_eq!(intake.recover(at(0), 0, false), Some(Recovery::Rewind));
    assert_eq!(admit(intake, &[0, 1, 2, 3, 4], true), [0, 2, 4]);
}

#[test]
fn a_standby_keeps_nothing_until_the_broker_has_gone_back() {
    let intake = &mut Intake::of(SubscriptionType::Failover, true, false);
    assert!(admit(intake, &[50, 51], true).is_empty());
    assert_eq!(intake.recover(at(900), 0, true), None);
    intake.set_active(at(1000), true);
    assert!(admit(intake, &[52], true).is_empty());
    assert_eq!(intake.recover(at(1100), 0, true), None);
    assert_eq!(intake.recover(at(1200), 0, true), Some(Recovery::Rewind));
    assert_eq!(admit(intake, &[10, 11], true), [10, 11]);
    intake.set_active(at(3000), true);
    assert_eq!(intake.recover(at(3200), 0, true), Some(Recovery::Rewind));
    assert_eq!(admit(intake, &[10, 11, 12], true), [12]);
}

#[test]
fn a_consumer_that_is_never_told_becomes_active_by_receiving() {
    let intake = &mut Intake::of(SubscriptionType::Failover, true, false);
    admit(intake, &[0], true);
    assert_eq!(intake.recover(at(5000), 0, true), Some(Recovery::Rewind));
    assert_eq!(admit(intake, &[0, 1], true), [0, 1]);
}

#[test]
fn key_shared_subscribes_again_once_the_application_has_answered() {
    let intake = &mut Intake::of(SubscriptionType::KeyShared, true, false);
    admit(intake, &[5], false);
    assert!(admit(intake, &[6, 1], true).is_empty());
    assert_eq!(intake.recover(at(10), 0, false), None);
    assert_eq!(intake.recover(at(10), 0, true), Some(Recovery::Reopen));
}

#[test]
fn rewinds_that_keep_meeting_reads_wait_longer_each_time() {
    let intake = &mut Intake::of(SubscriptionType::Exclusive, true, false);
    let mut now = 0;
    for wait in [200, 400, 800, 1600, 3200, 3200] {
        intake.observe_outdated(at(now));
        now += wait;
        assert_eq!(intake.recover(at(now - 1), 0, true), None);
        assert_eq!(intake.recover(at(now), 0, true), Some(Recovery::Rewind));
    }
}
