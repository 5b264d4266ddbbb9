use super::{DiskRoom, reserve_sizes};
use crate::threads::desk_inbox::DeskInbox;
use hulse_disk_log::{DiskLog, LogSettings, Spares};
use hulse_io::{Blocks, Disk};
use hulse_reserve::Reserve;
use hulse_shard::ShardInput;
use hulse_sim_io::SimDisk;
use std::sync::Arc;

const SEGMENT: u64 = 1000;

fn room(disk: &SimDisk) -> DiskRoom {
    room_beside(disk, Vec::new())
}

fn room_beside(disk: &SimDisk, desks: Vec<Arc<DeskInbox>>) -> DiskRoom {
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    let reserve = Reserve::open(Arc::clone(&disk), "reserve", reserve_sizes(SEGMENT)).unwrap();
    DiskRoom::new(disk, reserve, spares(), SEGMENT, desks, Arc::default())
}

/// They lie elsewhere, so that they take no room here.
fn spares() -> Spares {
    let settings = LogSettings {
        segment_bytes: 8 * 1024,
        ..LogSettings::new("", [7; 16])
    };
    let (log, _) = DiskLog::open(Arc::new(SimDisk::new()), settings).unwrap();
    log.spares()
}

/// With the smallest room that is allowed they are what is missing when everything was consumed.
#[test]
fn files_for_the_next_segments_are_room() {
    let disk = SimDisk::new();
    let room = room(&disk);
    let is_full_with = |bytes: u64| {
        disk.limit_bytes(Some(bytes));
        room.look();
        *room.is_full.lock().unwrap()
    };
    assert!(is_full_with(5999));
    assert!(is_full_with(6000));
    room.spares.prepare(Blocks::Written).unwrap();
    assert!(!is_full_with(6000));
    assert!(!is_full_with(5000));
    assert!(is_full_with(4999));
}

#[test]
fn it_is_full_with_six_segments_left_and_not_again_before_there_is_room_for_one_more() {
    let disk = SimDisk::new();
    let room = room(&disk);
    let is_full_with = |bytes: u64| {
        disk.limit_bytes(Some(bytes));
        room.look();
        *room.is_full.lock().unwrap()
    };
    assert!(!is_full_with(6000));
    assert!(is_full_with(5999));
    assert!(
        is_full_with(6999),
        "as soon as it is said, it would be full again"
    );
    assert!(!is_full_with(7000));
    assert!(!is_full_with(6000));
}

#[test]
fn what_it_holds_back_counts_as_room_and_others_cannot_have_it() {
    let disk = SimDisk::new();
    disk.limit_bytes(Some(6000));
    let room = room(&disk);
    room.look();
    assert_eq!(room.reserve.held(), 2500);
    assert!(!*room.is_full.lock().unwrap());
    room.look();
    assert!(!*room.is_full.lock().unwrap(), "as much is left as before");
    disk.make_room("others", 1500, Blocks::Promised).unwrap();
    room.look();
    assert!(*room.is_full.lock().unwrap());
    assert_eq!(room.reserve.held(), 2500);
}

#[test]
fn topics_are_asked_for_room_some_segments_before_nobody_may_publish() {
    let disk = SimDisk::new();
    let desk = Arc::new(DeskInbox::default());
    let room = room_beside(&disk, vec![Arc::clone(&desk)]);
    let are_asked_with = |segments: u64| {
        disk.limit_bytes(Some((6 + segments) * SEGMENT));
        room.look();
        let mut told = Vec::new();
        desk.take(&mut told, false);
        assert!(told.iter().all(|one| matches!(one, ShardInput::RoomWanted)));
        !told.is_empty()
    };
    assert!(!are_asked_with(25));
    assert!(are_asked_with(24));
    assert!(!are_asked_with(21), "they were asked already");
    assert!(are_asked_with(20));
    assert!(!are_asked_with(22), "they have made some");
    assert!(are_asked_with(18));
}

#[test]
fn space_is_in_a_hurry_while_eight_segments_are_left_before_nobody_may_publish() {
    let disk = SimDisk::new();
    let room = room(&disk);
    let is_scarce = room.is_scarce();
    let is_scarce_with = |segments: u64| {
        disk.limit_bytes(Some((6 + segments) * SEGMENT));
        room.look();
        is_scarce.load(std::sync::atomic::Ordering::Relaxed)
    };
    assert!(!is_scarce_with(9));
    assert!(is_scarce_with(8));
    assert!(is_scarce_with(0));
    assert!(!is_scarce_with(9));
}
