//! Tests of formatting, validation and offline directories.

use super::*;
use crate::files::clean_shutdown;
use crate::files::meta_properties::MetaProperties;
use crate::fs::{Fault, FaultRule, FaultyFs, MemFs, Op, OpenMode, RealFs, read_file, replace_file};

const A: &str = "/a";
const B: &str = "/b";

fn config(dirs: &[&str]) -> DataDirsConfig {
    DataDirsConfig {
        log_dirs: dirs.iter().map(PathBuf::from).collect(),
        metadata_dir: None,
        node_id: BrokerId(1),
        cluster_id: None,
    }
}

fn open(fs: &dyn Fs, dirs: &[&str]) -> Result<DataDirs, DataDirsError> {
    DataDirs::open(&config(dirs), fs)
}

fn message(result: Result<DataDirs, DataDirsError>) -> String {
    result.map(|dirs| dirs.cluster_id).unwrap_err().to_string()
}

fn make_dir(fs: &dyn Fs, path: &str) {
    fs.create_dir_all(Path::new(path)).unwrap();
}

/// Returns the directories of a node that has run before: formatted, with metadata.
fn used(dirs: &[&str]) -> (MemFs, DataDirs) {
    let fs = MemFs::new();
    let first = open(&fs, dirs).unwrap();
    make_dir(&fs, "/a/__cluster_metadata-1");
    (fs, first)
}

/// Returns the number of log directories that are online and have an ID.
fn count_online(dirs: &DataDirs) -> usize {
    dirs.log_dirs
        .iter()
        .filter(|dir| !dir.log_dir.is_offline() && dir.directory_id.is_some())
        .count()
}

#[test]
fn formats_and_reopens_empty_directory() {
    let fs = MemFs::new();
    let first = open(&fs, &[A]).unwrap();
    assert!(first.is_new && first.log_dirs[0].is_new);
    fs.crash();
    make_dir(&fs, "/a/__cluster_metadata-1");
    let again = open(&fs, &[A]).unwrap();
    assert!(!again.is_new && !again.log_dirs[0].is_new);
    assert_eq!(again.cluster_id, first.cluster_id);
    assert_eq!(again.log_dirs[0].directory_id, first.log_dirs[0].directory_id);
    assert_eq!(again.metadata_dir, Path::new(A));
}

/// A directory restored from an earlier shutdown lacks later records.
#[test]
fn clean_shutdown_requires_same_epoch_in_all_directories() {
    let (fs, first) = used(&[A, B]);
    drop(first);
    let stopped = |marks: &[(&str, i64)]| {
        for dir in [A, B] {
            clean_shutdown::remove(&fs, Path::new(dir)).unwrap();
        }
        for (dir, epoch) in marks {
            clean_shutdown::write(&fs, Path::new(dir), *epoch).unwrap();
        }
        open(&fs, &[A, B]).unwrap().clean_shutdown_broker_epoch()
    };
    assert_eq!(stopped(&[]), None);
    assert_eq!(stopped(&[(A, 7)]), None);
    assert_eq!(stopped(&[(A, 7), (B, 7)]), Some(7));
    assert_eq!(stopped(&[(A, 7), (B, 5)]), None);
}

/// The node cannot know which replicas were on the old disk.
#[test]
fn new_or_offline_directory_makes_shutdown_unclean() {
    let (fs, first) = used(&[A]);
    drop(first);
    clean_shutdown::write(&fs, Path::new(A), 7).unwrap();
    assert_eq!(open(&fs, &[A]).unwrap().clean_shutdown_broker_epoch(), Some(7));
    let with_new = open(&fs, &[A, B]).unwrap();
    assert!(with_new.log_dirs[1].is_new);
    assert_eq!(with_new.clean_shutdown_broker_epoch(), None);
    drop(with_new);

    clean_shutdown::write(&fs, Path::new(B), 7).unwrap();
    assert_eq!(open(&fs, &[A, B]).unwrap().clean_shutdown_broker_epoch(), Some(7));
    let broken = FaultyFs::new(Arc::new(fs));
    broken.add(FaultRule {
        path_contains: "/b/".to_owned(),
        ..FaultRule::next(Op::Open, 9, Fault::Io)
    });
    assert_eq!(open(&broken, &[A, B]).unwrap().clean_shutdown_broker_epoch(), None);
}

#[test]
fn uses_and_enforces_configured_cluster_id() {
    let fs = MemFs::new();
    let with_id = |id: &str| DataDirsConfig { cluster_id: Some(id.to_owned()), ..config(&[A]) };
    assert_eq!(DataDirs::open(&with_id("x"), &fs).unwrap().cluster_id, "x");
    assert_eq!(DataDirs::open(&config(&[A]), &fs).unwrap().cluster_id, "x");
    assert_eq!(
        message(DataDirs::open(&with_id("y"), &fs)),
        "Invalid cluster.id in: /a/meta.properties. Expected y, but read x: \
         the directory belongs to another cluster"
    );
}

#[test]
fn reserved_directory_id_survives_crash_and_formatting() {
    let fs = MemFs::new();
    fs.create_dir_all(Path::new(A)).unwrap();
    fs.sync_dir(Path::new("/")).unwrap();
    let locked = LockedDirs::lock(&config(&[A]), MetadataLocation::Local, &fs).unwrap();
    assert!(locked.cluster_id().is_none() && !locked.has_metadata());
    let reserved_id = locked.metadata_directory_id(&fs).unwrap();
    drop(locked);
    fs.crash();
    let locked = LockedDirs::lock(&config(&[A]), MetadataLocation::Local, &fs).unwrap();
    assert_eq!(locked.metadata_directory_id(&fs).unwrap(), reserved_id);
    let formatted = locked.format(Some("formed".to_owned()), &fs).unwrap();
    assert_eq!((&*formatted.cluster_id, formatted.metadata_directory_id), ("formed", reserved_id));
    assert_eq!(formatted.log_dirs[0].directory_id, Some(reserved_id));
    drop(formatted);

    let again = LockedDirs::lock(&config(&[A]), MetadataLocation::Local, &fs).unwrap();
    assert_eq!(again.cluster_id(), Some("formed"));
    assert_eq!(again.metadata_directory_id(&fs).unwrap(), reserved_id);
    let rejected = again.format(Some("another".to_owned()), &fs);
    assert!(matches!(rejected, Err(DataDirsError::ForeignCluster { .. })));
}

#[test]
fn a_directory_of_another_node_or_cluster_is_rejected() {
    let (fs, _) = used(&[A]);
    let other_node = DataDirsConfig { node_id: BrokerId(2), ..config(&[A]) };
    assert_eq!(
        message(DataDirs::open(&other_node, &fs)),
        "Stored node id 1 doesn't match node.id 2 in /a/meta.properties: \
         the directory belongs to another node. Set node.id=1, or use another directory"
    );
    make_dir(&fs, B);
    let meta =
        MetaProperties { cluster_id: "other".to_owned(), node_id: BrokerId(1), directory_id: None };
    meta.write(&fs, Path::new(B)).unwrap();
    assert!(matches!(
        open(&fs, &[A, B]),
        Err(DataDirsError::ForeignCluster { file, .. }) if file == Path::new("/b/meta.properties")
    ));
}

#[test]
fn a_copied_directory_is_rejected() {
    let (fs, first) = used(&[A]);
    make_dir(&fs, B);
    let copy = MetaProperties {
        cluster_id: first.cluster_id.clone(),
        node_id: BrokerId(1),
        directory_id: first.log_dirs[0].directory_id,
    };
    copy.write(&fs, Path::new(B)).unwrap();
    assert!(matches!(open(&fs, &[A, B]), Err(DataDirsError::SameDirectoryId(..))));
    assert!(matches!(open(&fs, &[A, A]), Err(DataDirsError::Duplicate(_))));
    assert!(matches!(open(&fs, &[]), Err(DataDirsError::NoneConfigured)));
}

#[test]
fn new_directory_gets_its_own_id() {
    let (fs, first) = used(&[A]);
    let both = open(&fs, &[A, B]).unwrap();
    assert_eq!(both.cluster_id, first.cluster_id);
    assert_eq!(both.log_dirs.iter().map(|dir| dir.is_new).collect::<Vec<_>>(), [false, true]);
    assert_eq!(count_online(&both), 2);
    assert_ne!(both.log_dirs[0].directory_id, both.log_dirs[1].directory_id);
}

#[test]
fn does_not_format_non_empty_directory() {
    let fs = MemFs::new();
    make_dir(&fs, "/a/lost+found");
    make_dir(&fs, "/b/orders-0");
    assert_eq!(
        message(open(&fs, &[A, B])),
        "/b is not empty (it holds orders-0) and has no meta.properties: it will not be \
         formatted; choose an empty directory"
    );
    // Nothing was changed, not even in the empty directory.
    assert!(MetaProperties::read(&fs, Path::new(A)).unwrap().is_none());
    assert!(open(&fs, &[A]).unwrap().is_new);
}

#[test]
fn rejects_data_without_metadata_and_vice_versa() {
    let fs = MemFs::new();
    drop(open(&fs, &[A]).unwrap());
    make_dir(&fs, "/a/orders-0");
    assert!(
        message(open(&fs, &[A]))
            .starts_with("/a holds topics (orders-0), but the cluster metadata is missing")
    );
    fs.remove_dir_all(Path::new("/a/orders-0")).unwrap();
    make_dir(&fs, "/a/__cluster_metadata-0");
    assert!(matches!(open(&fs, &[A]), Err(DataDirsError::TopicsWithoutMetadata { .. })));
    make_dir(&fs, "/a/__cluster_metadata-1");
    assert!(!open(&fs, &[A]).unwrap().is_new);

    let elsewhere = DataDirsConfig { metadata_dir: Some(PathBuf::from(A)), ..config(&[B]) };
    assert!(matches!(
        DataDirs::open(&elsewhere, &fs),
        Err(DataDirsError::MetadataWithoutLogDirs { dir }) if dir == Path::new(A)
    ));
}

/// A broker-only node has topics but no metadata. A Kafka broker is recognized by its copy of the metadata log.
#[test]
fn broker_only_node_needs_no_local_metadata() {
    let fs = MemFs::new();
    let open = || LockedDirs::lock(&config(&[A]), MetadataLocation::Remote, &fs)?.format(None, &fs);
    assert!(open().unwrap().is_new);
    make_dir(&fs, "/a/orders-0");
    let again = open().unwrap();
    assert!(!again.is_new);
    drop(again);
    make_dir(&fs, "/a/__cluster_metadata-0");
    assert!(matches!(open(), Err(DataDirsError::TopicsWithoutMetadata { .. })));
    fs.remove_dir_all(Path::new("/a/orders-0")).unwrap();
    assert!(open().is_ok(), "it is newly formatted");
}

#[test]
fn supports_dedicated_metadata_directory() {
    let fs = MemFs::new();
    let separate = DataDirsConfig { metadata_dir: Some(PathBuf::from("/m")), ..config(&[A]) };
    let first = DataDirs::open(&separate, &fs).unwrap();
    assert_eq!((first.log_dirs.len(), first.metadata_dir.as_path()), (1, Path::new("/m")));
    make_dir(&fs, "/m/__cluster_metadata-1");
    make_dir(&fs, "/a/orders-0");
    let again = DataDirs::open(&separate, &fs).unwrap();
    assert!(!again.is_new);
    assert_eq!(again.cluster_id, first.cluster_id);
}

#[test]
fn bad_log_directory_goes_offline_unless_required() {
    let (mem, _) = used(&[A, B]);
    let fs = FaultyFs::new(Arc::new(mem.clone()));
    let broken = |dir: &str| FaultRule {
        op: Op::Open,
        path_contains: dir.to_owned(),
        skip: 0,
        times: usize::MAX,
        fault: Fault::Io,
    };
    fs.add(broken("/b/"));
    let dirs = open(&fs, &[A, B]).unwrap();
    assert!(!dirs.log_dirs[0].log_dir.is_offline());
    assert!(dirs.log_dirs[1].log_dir.is_offline());
    let reason = dirs.log_dirs[1].log_dir.offline_reason().unwrap();
    assert!(reason.starts_with("Cannot use the directory /b: "), "{reason}");
    assert_eq!(count_online(&dirs), 1);
    // The metadata directory is required.
    fs.add(broken("/a/"));
    assert!(message(open(&fs, &[A, B])).starts_with("Cannot use the directory /a: "));
    // No new cluster is created while a directory is unreadable: it may hold an existing one.
    fs.heal();
    fs.add(broken("/d/"));
    assert!(message(open(&fs, &["/c", "/d"])).starts_with("Cannot use the directory /d: "));
    assert!(MetaProperties::read(&mem, Path::new("/c")).unwrap().is_none());
}

#[test]
fn all_log_directories_offline_is_an_error() {
    let mem = MemFs::new();
    let separate = DataDirsConfig { metadata_dir: Some(PathBuf::from("/m")), ..config(&[A]) };
    drop(DataDirs::open(&separate, &mem).unwrap());
    let fs = FaultyFs::new(Arc::new(mem));
    fs.add(FaultRule {
        path_contains: "/a/".to_owned(),
        ..FaultRule::next(Op::Open, 9, Fault::Io)
    });
    let text = message(DataDirs::open(&separate, &fs));
    assert!(text.starts_with("All log directories are offline: Cannot use the dir"), "{text}");
}

#[test]
fn reports_path_that_is_not_a_directory() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("data");
    std::fs::write(&file, "x").unwrap();
    let text = message(DataDirs::open(
        &DataDirsConfig { log_dirs: vec![file.clone()], ..config(&[]) },
        &RealFs,
    ));
    assert_eq!(text, format!("{} is not a directory", file.display()));
}

#[test]
fn a_directory_in_use_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let config = DataDirsConfig { log_dirs: vec![dir.path().to_owned()], ..config(&[]) };
    let held = DataDirs::open(&config, &RealFs).unwrap();
    assert!(matches!(DataDirs::open(&config, &RealFs), Err(DataDirsError::Locked(_))));
    drop(held);
    DataDirs::open(&config, &RealFs).unwrap();
}

#[test]
fn meta_properties_and_its_copy_repair_each_other() {
    let (fs, first) = used(&[A]);
    for name in ["meta.properties", META_COPY_FILE] {
        let path = Path::new(A).join(name);
        let good = read_file(&fs, &path, u64::MAX).unwrap();
        let flips = (0..good.len() * 8).map(|bit| {
            let mut bytes = good.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            Some(bytes)
        });
        let truncations = (0..good.len()).map(|len| Some(good[..len].to_vec()));
        for damaged in flips.chain(truncations).chain([None]) {
            match &damaged {
                Some(bytes) => replace_file(&fs, &path, bytes).unwrap(),
                None => fs.remove_file(&path).unwrap(),
            }
            let again = open(&fs, &[A]).unwrap();
            assert_eq!(again.cluster_id, first.cluster_id);
            assert_eq!(again.metadata_directory_id, first.metadata_directory_id);
            assert_eq!(read_file(&fs, &path, u64::MAX).unwrap(), good, "{damaged:?}");
        }
    }
}

#[test]
fn a_foreign_directory_is_rejected_without_its_meta_properties() {
    let (fs, _) = used(&[A]);
    let open_without_file = |config: DataDirsConfig| {
        fs.remove_file(Path::new("/a/meta.properties")).unwrap();
        DataDirs::open(&config, &fs)
    };
    let other_node = open_without_file(DataDirsConfig { node_id: BrokerId(2), ..config(&[A]) });
    assert!(matches!(other_node, Err(DataDirsError::ForeignNode { .. })));
    let other_cluster =
        open_without_file(DataDirsConfig { cluster_id: Some("other".to_owned()), ..config(&[A]) });
    assert!(matches!(other_cluster, Err(DataDirsError::ForeignCluster { .. })));
}

#[test]
fn reports_corrupt_meta_properties_without_a_copy() {
    let (fs, _) = used(&[A]);
    fs.remove_file(&Path::new(A).join(META_COPY_FILE)).unwrap();
    let file = fs.open(Path::new("/a/meta.properties"), OpenMode::ReadWrite).unwrap();
    file.set_len(3).unwrap();
    let text = message(open(&fs, &[A]));
    let start = "Cannot read /a/meta.properties: version is missing. No records are lost: restore";
    assert!(text.starts_with(start), "{text}");
}

#[test]
fn recovers_from_interrupted_formatting() {
    // Inject a failure at each step of formatting in turn.
    for op in [Op::Open, Op::Write, Op::SyncData, Op::Rename, Op::SyncDir] {
        for skip in 0..10 {
            let mem = MemFs::new();
            for dir in [A, B] {
                make_dir(&mem, dir);
            }
            mem.sync_dir(Path::new("/")).unwrap();
            let fs = FaultyFs::new(Arc::new(mem.clone()));
            fs.add(FaultRule { skip, ..FaultRule::next(op, 1, Fault::Io) });
            let first = open(&fs, &[A, B]);
            let formatted = first.as_ref().ok().map(|dirs| dirs.cluster_id.clone());
            drop(first);
            mem.crash();
            let second = open(&mem, &[A, B]).unwrap();
            assert_eq!(count_online(&second), 2, "{op:?} {skip}");
            if let Some(cluster_id) = formatted {
                assert_eq!(second.cluster_id, cluster_id, "{op:?} {skip}");
            }
        }
    }
}
