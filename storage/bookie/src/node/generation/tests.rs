use hulse_sim_io::SimDisk;

use super::Continuity::{DiskIsOlder, Proven, RestoreAccepted, StoreIsOlder};
use super::*;

fn raise(disk: &mut Generation, store: &mut StoredGeneration) {
    let (old, new) = (*store, disk.attempt(*store, 7));
    assert_eq!(disk.compare(new), Proven, "after a crash during the raise");
    *store = new;
    disk.confirm(old, Some(4));
}

#[test]
fn the_side_that_was_restored_is_behind() {
    let (mut disk, mut store) = Default::default();
    raise(&mut disk, &mut store);
    let (old_disk, mut old_store) = (disk, store);
    disk.attempt(store, 7);
    assert_eq!(disk.compare(store), Proven, "after a raise that has failed");
    raise(&mut disk, &mut store);
    assert_eq!(old_disk.compare(store), DiskIsOlder);
    assert_eq!(disk.compare(old_store), StoreIsOlder);

    old_store.acceptance = 1;
    assert_eq!(disk.compare(old_store), RestoreAccepted);
    raise(&mut disk, &mut old_store.clone());
    assert_eq!(disk.compare(old_store), StoreIsOlder, "it counts once");
    assert_eq!(disk.compare(store), StoreIsOlder);
}

#[test]
fn only_a_stopped_bookie_may_be_copied() {
    let mut disk = Generation::default();
    disk.attempt(StoredGeneration::default(), 7);
    assert_eq!([7, 8].map(|it| disk.is_live_copy(it)), [false, true]);
    disk.attempt(StoredGeneration::default(), 0);
    assert!(!disk.is_live_copy(8));
}

#[test]
fn a_damaged_file_counts_as_the_oldest() {
    let (files, mut disk) = (SimDisk::new(), Generation::default());
    files.create_dir(DIRECTORY).unwrap();
    assert_eq!(Generation::load(&files).unwrap(), disk);
    raise(&mut disk, &mut StoredGeneration::default());
    disk.save(&files).unwrap();
    assert_eq!(Generation::load(&files).unwrap(), disk);
    let file = files.open(GENERATION_FILE, OpenMode::ReadWrite).unwrap();
    file.write_at(&[&[9]], 11).unwrap();
    assert_eq!(Generation::load(&files).unwrap(), Generation::default());
}
