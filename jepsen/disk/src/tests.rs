//! Tests of what the in-memory disk must keep and what it must lose.

use std::collections::BTreeSet;
use std::path::Path;

use super::*;

fn disk_with(content: &[u8]) -> (SimDisk, SimFile) {
    let disk = SimDisk::new();
    let fs = disk.mount();
    fs.create_dir_all(Path::new("/d")).unwrap();
    let file = fs.create(Path::new("/d/f")).unwrap();
    file.write_some_at(0, content).unwrap();
    file.sync().unwrap();
    fs.sync_dir(Path::new("/d")).unwrap();
    (disk, file)
}

#[test]
fn synced_bytes_under_a_synced_name_survive_every_crash() {
    for seed in 0..200 {
        let (disk, file) = disk_with(b"hello");
        file.write_some_at(5, b" world").unwrap();
        disk.crash(seed);
        let content = disk.read(Path::new("/d/f")).unwrap();
        assert!(content.starts_with(b"hello"), "seed {seed}");
    }
}

#[test]
fn an_unsynced_write_is_kept_lost_or_torn() {
    let mut seen = BTreeSet::new();
    for seed in 0..500 {
        let (disk, file) = disk_with(&[0; 1536]);
        file.write_some_at(0, &[1; 1536]).unwrap();
        disk.crash(seed);
        let content = disk.read(Path::new("/d/f")).unwrap();
        let ones = content.iter().map(|byte| usize::from(*byte)).sum::<usize>();
        seen.insert(match ones {
            0 => "lost",
            1536 => "kept",
            _ if ones % 512 == 0 => "torn at a sector",
            _ => "torn at a byte",
        });
    }
    assert_eq!(seen.len(), 4);
}

#[test]
fn a_name_without_a_directory_sync_may_vanish() {
    let mut found = 0;
    for seed in 0..100 {
        let disk = SimDisk::new();
        let fs = disk.mount();
        fs.create_dir_all(Path::new("/d")).unwrap();
        fs.create(Path::new("/d/f")).unwrap().sync().unwrap();
        disk.crash(seed);
        found += usize::from(disk.read(Path::new("/d/f")).is_some());
    }
    assert!(found > 20 && found < 80, "{found}");
}

#[test]
fn a_rename_is_atomic() {
    for seed in 0..100 {
        let (disk, _) = disk_with(b"old");
        let fs = disk.mount();
        let new = fs.create(Path::new("/d/new")).unwrap();
        new.write_some_at(0, b"new").unwrap();
        new.sync().unwrap();
        fs.rename(Path::new("/d/new"), Path::new("/d/f")).unwrap();
        disk.crash(seed);
        let content = disk.read(Path::new("/d/f")).unwrap();
        assert!(content == b"old" || content == b"new", "seed {seed}");
    }
}

#[test]
fn handles_die_with_their_process() {
    let (disk, file) = disk_with(b"x");
    disk.kill();
    assert!(file.write_some_at(0, b"y").is_err());
    assert!(file.sync().is_err());
    assert_eq!(disk.read(Path::new("/d/f")).unwrap(), b"x");
    assert!(disk.mount().open(Path::new("/d/f")).is_ok());
}

#[test]
fn a_full_disk_takes_what_fits() {
    let (disk, file) = disk_with(b"12345");
    disk.limit_space(Some(2));
    assert_eq!(file.write_some_at(4, b"abcd").unwrap(), 3);
    assert_eq!(
        file.write_some_at(7, b"e").unwrap_err().kind(),
        io::ErrorKind::StorageFull
    );
    // Overwriting needs no space.
    assert_eq!(file.write_some_at(0, b"ABCDEFG").unwrap(), 7);
    disk.limit_space(None);
    assert_eq!(file.write_some_at(7, b"h").unwrap(), 1);
}

#[test]
fn bytes_whose_sync_failed_stay_readable_but_are_stored_only_if_written_again() {
    for (is_written_again, expected) in [(false, b"a\0"), (true, b"bc")] {
        let (disk, file) = disk_with(b"a");
        file.write_some_at(0, b"bc").unwrap();
        disk.fail_next_syncs(1);
        assert!(file.sync().is_err());
        assert_eq!(disk.read(Path::new("/d/f")).unwrap(), b"bc");
        if is_written_again {
            file.write_some_at(0, b"bc").unwrap();
        }
        file.sync().unwrap();
        disk.crash(1);
        assert_eq!(disk.read(Path::new("/d/f")).unwrap(), expected);
    }
}

fn bytes_on_disk(file: &SimFile) -> Vec<u8> {
    let mut bytes = vec![0; 4096];
    let count = file.read_from_disk_at(0, &mut bytes).unwrap();
    bytes.truncate(count);
    bytes
}

#[test]
fn an_uncached_read_sees_pending_writes_but_not_failed_ones() {
    let (disk, file) = disk_with(b"a");
    file.write_some_at(1, b"b").unwrap();
    assert_eq!(bytes_on_disk(&file), b"ab");
    disk.fail_next_syncs(1);
    assert!(file.sync().is_err());
    assert_eq!(bytes_on_disk(&file), b"a\0");
}

#[test]
fn a_rewrite_is_in_vain_until_its_bytes_are_truncated() {
    let (disk, file) = disk_with(b"a");
    file.write_some_at(1, b"bc").unwrap();
    disk.make_rewrites_vain();
    disk.fail_next_syncs(1);
    assert!(file.sync().is_err());
    disk.kill();
    let file = disk.mount().open(Path::new("/d/f")).unwrap();
    file.write_some_at(0, b"ABCD").unwrap();
    file.sync().unwrap();
    assert_eq!(disk.read(Path::new("/d/f")).unwrap(), b"ABCD");
    assert_eq!(bytes_on_disk(&file), b"A\0\0D");
    file.set_size(2).unwrap();
    file.write_some_at(1, b"xy").unwrap();
    file.sync().unwrap();
    disk.crash(1);
    assert_eq!(disk.read(Path::new("/d/f")).unwrap(), b"A\0y");
}

#[test]
fn a_dropped_page_loses_only_the_bytes_whose_sync_failed() {
    let (disk, file) = disk_with(b"a");
    file.write_some_at(1, b"b").unwrap();
    disk.fail_next_syncs(1);
    assert!(file.sync().is_err());
    file.write_some_at(2, b"c").unwrap();
    disk.drop_pages(100, 1);
    let mut bytes = [9; 3];
    file.read_some_at(0, &mut bytes).unwrap();
    assert_eq!(&bytes, b"a\0c");
    assert_eq!(disk.counts().dropped_pages, 1);
}

#[test]
fn a_file_counts_its_hard_links() {
    let (disk, file) = disk_with(b"a");
    disk.hard_link(Path::new("/d/f"), Path::new("/e/g"));
    assert_eq!(file.count_names().unwrap(), 2);
    disk.lose(Path::new("/d/f"));
    assert_eq!(file.count_names().unwrap(), 1);
}

#[test]
fn held_syncs_wait_for_their_release() {
    let (disk, file) = disk_with(b"a");
    disk.hold_syncs();
    let thread = std::thread::spawn(move || file.sync());
    disk.release_syncs();
    thread.join().unwrap().unwrap();
}

#[test]
fn the_power_can_go_in_the_middle_of_things() {
    for changes in 0..6 {
        let (disk, file) = disk_with(b"a");
        disk.crash_in(changes, changes);
        let done = (0..6_u64)
            .take_while(|_| file.write_some_at(0, b"b").is_ok())
            .count();
        assert_eq!(done as u64, changes);
        assert_eq!(disk.counts().crashes, 1);
        assert!(file.sync().is_err());
    }
}

/// A directory keeps its contents, whether or not its new name survives the power cut.
#[test]
fn a_directory_has_one_of_its_names_with_all_that_is_in_it() {
    let old = Path::new("/d/old");
    let new = Path::new("/d/new");
    let mut seen = BTreeSet::new();
    for seed in 0..20 {
        let disk = SimDisk::new();
        let fs = disk.mount();
        fs.create_dir_all(old).unwrap();
        for name in ["a", "b"] {
            fs.create(&old.join(name)).unwrap();
        }
        fs.sync_dir(old).unwrap();
        fs.rename_dir(old, new).unwrap();
        assert_eq!(fs.list(new).unwrap(), ["a", "b"]);
        disk.crash(seed);
        let fs = disk.mount();
        let is_new = fs.is_dir(new).unwrap();
        assert_ne!(is_new, fs.is_dir(old).unwrap());
        assert_eq!(fs.list(if is_new { new } else { old }).unwrap(), ["a", "b"]);
        seen.insert(is_new);
    }
    assert_eq!(seen.len(), 2);
}

/// A new directory never has the contents of an earlier directory of the same name.
#[test]
fn a_directory_made_anew_is_empty_after_a_power_cut() {
    let old = Path::new("/d/old");
    let new = Path::new("/d/new");
    for seed in 0..20 {
        let disk = SimDisk::new();
        let fs = disk.mount();
        fs.create_dir_all(old).unwrap();
        fs.create(&old.join("a")).unwrap();
        fs.sync_dir(old).unwrap();
        fs.rename_dir(old, new).unwrap();
        fs.create_dir_all(old).unwrap();
        disk.crash(seed);
        assert!(disk.mount().list(old).unwrap().is_empty());
    }
}

/// A directory that was removed may be back after a power cut, until the one above it is synced.
#[test]
fn a_removed_directory_may_be_back() {
    let above = Path::new("/d");
    let gone = Path::new("/d/gone");
    let crashed = |is_synced: bool, seed| {
        let disk = SimDisk::new();
        let fs = disk.mount();
        fs.create_dir_all(gone).unwrap();
        fs.create(&gone.join("a")).unwrap();
        fs.sync_dir(gone).unwrap();
        fs.remove(&gone.join("a")).unwrap();
        fs.remove_dir(gone).unwrap();
        if is_synced {
            fs.sync_dir(above).unwrap();
        }
        assert!(!fs.is_dir(gone).unwrap());
        disk.crash(seed);
        let fs = disk.mount();
        fs.is_dir(gone)
            .unwrap()
            .then(|| fs.list(gone).unwrap().len())
    };
    let found: BTreeSet<_> = (0..40).map(|seed| crashed(false, seed)).collect();
    assert_eq!(found, [None, Some(0), Some(1)].into());
    assert!((0..10).all(|seed| crashed(true, seed).is_none()));
}
