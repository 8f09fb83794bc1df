use super::*;
use anabranch_runtime::SeededRandom;
use anabranch_types::{ClusterId, NodeId, ReplicaId};
use std::os::unix::fs::PermissionsExt;
use tempfile::TempDir;

fn scratch() -> TempDir {
    tempfile::tempdir().expect("a temporary directory")
}

fn open(path: &Path, seed: u64) -> Result<DataDir, DataDirError> {
    DataDir::open(path, &SeededRandom::new(seed))
}

/// Returns the error for a directory whose identity file holds `text`.
fn error_of(text: &str) -> DataDirError {
    let scratch = scratch();
    fs::write(scratch.path().join(IDENTITY_FILE), text).expect("written");
    open(scratch.path(), 1).expect_err(text)
}

#[test]
fn a_directory_keeps_the_identity_of_its_first_start() {
    let scratch = scratch();
    let path = scratch.path().join("not/there/yet");
    let first = *open(&path, 1).expect("created").identity();
    let second = *open(&path, 2).expect("opened again").identity();
    assert_eq!((first, first.node), (second, NodeId(1)));
}

#[test]
fn a_joining_directory_keeps_its_incarnation_across_restarts() {
    let scratch = scratch();
    let asking = |seed: u64| {
        let Opened::Empty(directory) = Opened::at(scratch.path()).expect("locked") else { panic!("no identity yet") };
        (directory.incarnation(&SeededRandom::new(seed)).expect("created"), directory)
    };
    let (first, directory) = asking(1);
    drop(directory);
    let (incarnation, directory) = asking(2);
    assert_eq!(incarnation, first);
    let joined = Identity { cluster: ClusterId(9), node: NodeId(4), incarnation, metadata_replica: ReplicaId(17) };
    drop(directory.assign_identity(joined).expect("written"));
    let Opened::Member(directory) = Opened::at(scratch.path()).expect("opened") else { panic!("it has an identity") };
    assert_eq!((*directory.identity(), directory.identity().is_founder()), (joined, false));

    drop(directory);
    fs::remove_file(scratch.path().join("identity.toml")).expect("emptied by hand");
    assert_ne!(asking(3).0, first, "an emptied directory gets a new incarnation");
}

#[test]
fn only_the_owner_can_access_a_new_directory() {
    let scratch = scratch();
    let path = scratch.path().join("data");
    let _open = open(&path, 1).expect("created");
    let mode = fs::metadata(&path).expect("it is there").permissions().mode();
    assert_eq!(mode & 0o777, 0o700);
}

#[test]
fn a_file_instead_of_a_directory_is_rejected() {
    let scratch = scratch();
    let path = scratch.path().join("data");
    fs::write(&path, "x").expect("written");
    assert!(matches!(open(&path, 1), Err(DataDirError::Io { .. })));
}

#[test]
fn two_directories_get_different_identities() {
    let (left, right) = (scratch(), scratch());
    let left = *open(left.path(), 1).expect("created").identity();
    let right = *open(right.path(), 2).expect("created").identity();
    assert!(left.cluster != right.cluster && left.incarnation != right.incarnation);
}

#[test]
fn a_second_process_is_rejected_with_the_pid_of_the_first() {
    let scratch = scratch();
    let locked = open(scratch.path(), 1).expect("created");
    let error = open(scratch.path(), 1).expect_err("it is locked");
    let pid = std::process::id();
    let expected = format!("directory {} is locked by pid {pid}: stop that process", scratch.path().display());
    assert!(error.to_string().starts_with(&expected), "{error}");
    drop(locked);
    assert!(open(scratch.path(), 1).is_ok());
}

#[test]
fn a_directory_can_stay_locked_until_exit() {
    let scratch = scratch();
    open(scratch.path(), 1).expect("created").keep_locked_until_exit();
    assert!(matches!(open(scratch.path(), 1), Err(DataDirError::Locked { .. })));
}

#[test]
fn a_newer_format_is_rejected_with_both_versions() {
    let error = error_of("format = 7\nsomething_new = true\n");
    assert!(matches!(error, DataDirError::NewerFormat { found: 7, known: FORMAT_VERSION, .. }), "{error}");
    assert!(error.to_string().contains("has format 7, but this version supports up to 3"), "{error}");
}

#[test]
fn an_identity_is_the_same_in_the_newest_format() {
    let scratch = scratch();
    let identity = *open(scratch.path(), 1).expect("created").identity();
    identity.exclude_older_builds(scratch.path()).expect("written");
    assert!(fs::read_to_string(scratch.path().join(IDENTITY_FILE)).expect("read").contains("format = 3"));
    assert_eq!(*open(scratch.path(), 2).expect("opened").identity(), identity);
}

#[test]
fn a_corrupt_identity_is_rejected_and_never_replaced() {
    let hex = "0".repeat(32);
    let whole = format!("format = 1\ncluster_id = \"{hex}\"\nnode_id = 1\nincarnation = \"{hex}\"\n");
    for corrupt in [
        String::new(),
        "format".to_owned(),
        whole.replace("format = 1", "format = 0"),
        whole.replace("format = 1", "format = 2"),
        format!("{whole}metadata_replica = 4\n"),
        format!("{}metadata_replica = 0\n", whole.replace("format = 1", "format = 2")),
        whole.replace("node_id = 1", "node_id = 0"),
        whole.replace("node_id = 1", ""),
        whole.replacen(&hex, "+0", 1),
        whole.replacen(&hex, &"G".repeat(32), 1),
    ] {
        assert!(matches!(error_of(&corrupt), DataDirError::Corrupt { .. }), "{corrupt}");
    }
}

#[test]
fn an_identity_that_is_not_utf8_is_corrupt() {
    let scratch = scratch();
    fs::write(scratch.path().join(IDENTITY_FILE), [0xff, 0xfe]).expect("written");
    assert!(matches!(open(scratch.path(), 1), Err(DataDirError::Corrupt { .. })));
}

#[test]
fn data_without_an_identity_gets_no_new_one() {
    let scratch = scratch();
    fs::create_dir(scratch.path().join("log")).expect("created");
    let error = open(scratch.path(), 1).expect_err("data without an identity");
    assert!(matches!(&error, DataDirError::NoIdentity { found, .. } if found == "log"), "{error}");
    assert!(!scratch.path().join(IDENTITY_FILE).exists());
}

#[test]
fn a_key_file_may_exist_before_the_identity() {
    let scratch = scratch();
    fs::write(scratch.path().join("master-keys"), "anabranch-keys 1\n").expect("written");
    assert!(matches!(Opened::at(scratch.path()), Ok(Opened::Empty(_))));
}

#[test]
fn a_partly_written_identity_is_replaced() {
    let scratch = scratch();
    fs::write(scratch.path().join(identity::UNFINISHED_FILE), "form").expect("written");
    fs::create_dir(scratch.path().join("lost+found")).expect("created");
    let made = *open(scratch.path(), 1).expect("nothing was kept yet").identity();
    assert_eq!(identity::read(scratch.path()).expect("readable"), Some(made));
}

#[test]
fn another_cluster_is_rejected_with_both_ids() {
    let scratch = scratch();
    let identity = *open(scratch.path(), 1).expect("created").identity();
    assert_eq!(identity.check_cluster(identity.cluster), Ok(()));
    let met = ClusterId(5);
    assert_eq!(identity.check_cluster(met), Err(ClusterMismatch { directory: identity.cluster, met }));
}

#[test]
fn an_ephemeral_directory_is_locked_against_cleanup_and_deleted_on_drop() {
    let Opened::Empty(directory) = Opened::ephemeral(&anabranch_runtime::OsRandom).expect("created") else {
        panic!("it is new");
    };
    let directory = directory.bootstrap(&anabranch_runtime::OsRandom).expect("created");
    let path = directory.path().to_owned();
    fs::write(path.join("data"), "x").expect("written");
    let cleaner = fs::File::open(&path).expect("it is there");
    rustix::fs::flock(&cleaner, rustix::fs::FlockOperation::NonBlockingLockShared).expect_err("it is in use");
    drop(directory);
    assert!(!path.exists());
}

#[test]
fn a_directory_that_set_its_files_aside_is_empty_and_keeps_them() {
    let scratch = scratch();
    let directory = open(scratch.path(), 1).expect("created");
    fs::create_dir(scratch.path().join("log")).expect("created");
    fs::write(scratch.path().join("log/segment"), "entries").expect("written");
    fs::write(scratch.path().join(EPOCHS_FILE), "epochs").expect("written");
    drop(directory.set_aside().expect("moved"));
    assert_eq!(inspect(scratch.path()).expect("a node can start on it"), None);
    assert_eq!(fs::read_to_string(scratch.path().join("restored-1/log/segment")).expect("kept"), "entries");
    assert!(DataDir::has_identity(&scratch.path().join("restored-1")));
}

#[test]
fn setting_files_aside_continues_after_a_crash_at_any_step() {
    for moved in 0..OF_IDENTITY.len() {
        let scratch = scratch();
        let directory = open(scratch.path(), 1).expect("created");
        let aside = scratch.path().join("restored-1");
        for name in ["log", "groups/00001", "restored-1"] {
            fs::create_dir_all(scratch.path().join(name)).expect("created");
        }
        directory.mark_bootstrapped().expect("marked");
        for name in &OF_IDENTITY[..moved] {
            fs::rename(scratch.path().join(name), aside.join(name)).expect("moved");
        }

        assert_eq!(directory.is_partly_set_aside(), moved > 0);
        drop(directory.set_aside().expect("moved"));
        assert!(DataDir::has_identity(&aside) && aside.join("groups/00001").exists());
    }
}
