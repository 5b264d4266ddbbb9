use crate::embedded::startup_checks::{check_data_directory, check_log_exists, has_log};
use crate::start_error::StartError;
use hulse_disk_log::LogSettings;
use hulse_disk_log::manifest::Manifest;
use hulse_io::Disk;
use hulse_metadata_store::embedded::{EmbeddedStore, OpenError, Settings};
use hulse_metadata_store::{Expect, KeyKind, MetadataRequest};
use hulse_model::WallTime;
use hulse_sim_io::SimDisk;

fn create_log(disk: &SimDisk) {
    disk.create_dir("log").unwrap();
    let manifest = Manifest {
        features: 0,
        store_id: [7; 16],
        segment_bytes: 1 << 20,
        number_ceiling: 1,
    };
    manifest
        .store(disk, &LogSettings::new("log", [7; 16]))
        .unwrap();
}

#[test]
fn log_without_metadata_is_rejected() {
    let disk = SimDisk::new();
    assert!(!has_log(&disk, "log"));
    create_log(&disk);
    assert!(has_log(&disk, "log"));
    let opened = crate::embedded::open_metadata(&disk, has_log(&disk, "log"));
    assert!(matches!(
        opened.err(),
        Some(StartError::MetadataStore(OpenError::Missing { .. }))
    ));
    assert!(!disk.exists("metadata.redb").unwrap());
}

#[test]
fn topics_without_a_log_are_rejected() {
    let disk = SimDisk::new();
    let mut store = EmbeddedStore::open(&disk, &Settings::default()).unwrap();
    // A first start that was interrupted before the log was created.
    assert!(check_log_exists(&mut store, WallTime(1), false, "log").is_ok());
    let topic = MetadataRequest::Put {
        op_id: 0,
        path: "/managed-ledgers/public/default/persistent/t".to_owned(),
        value: "x".into(),
        expect: Expect::Absent,
        kind: KeyKind::Persistent,
    };
    store.step(WallTime(1), vec![topic]);
    assert!(check_log_exists(&mut store, WallTime(1), true, "log").is_ok());
    let error = check_log_exists(&mut store, WallTime(1), false, "log").unwrap_err();
    assert!(
        matches!(&error, StartError::LogMissing(path) if path == "log"),
        "{error}"
    );
}

#[test]
fn directory_with_unrelated_files_is_rejected() {
    let folder = tempfile::tempdir().unwrap();
    check_data_directory(&folder.path().join("not-there-yet")).unwrap();
    check_data_directory(folder.path()).unwrap();
    std::fs::create_dir(folder.path().join("lost+found")).unwrap();
    check_data_directory(folder.path()).unwrap();
    std::fs::write(folder.path().join("thesis.txt"), "").unwrap();
    let error = check_data_directory(folder.path()).unwrap_err().to_string();
    assert!(
        error.contains("contains thesis.txt but no broker data"),
        "{error}"
    );
    std::fs::write(folder.path().join("LOCK"), "").unwrap();
    check_data_directory(folder.path()).unwrap();
}

#[test]
fn a_bookies_directory_is_rejected() {
    let folder = tempfile::tempdir().unwrap();
    let disk = std::sync::Arc::new(hulse_os_io::OsDisk::new(folder.path()).unwrap());
    hulse_bookie::node::Node::open(disk, hulse_disk_log::LogSettings::new("log", [1; 16])).unwrap();
    let error = check_data_directory(folder.path()).unwrap_err().to_string();
    assert!(error.contains("belongs to `hulse bookie`"), "{error}");
}
