//! Restores that are interrupted, or whose passphrase or store has changed.

use std::fs;

use super::{SETTINGS, files, object, read, restore};
use crate::lab::Lab;

/// An error deleted all that was written, and the next attempt downloaded everything again.
#[test]
fn a_restore_continues_after_the_last_intact_batch_of_the_same_backup() {
    let old = Lab::with(&SETTINGS);
    let mut new = Lab::alone();
    let whole = Lab::alone();
    old.run("topic create t --config segment.bytes=1048576", "");
    let records = ["a", "b", "c", "d", "e"].map(|it| it.repeat(400_000) + "\n");
    let moments = records.each_ref().map(|record| {
        old.run("produce t", record);
        old.json("backup now")["moment_ms"].clone()
    });
    restore(&old, &whole, 1, "").succeeded();
    let (last, bytes) = object(&old, ".chunk");
    fs::remove_file(&last).unwrap();
    restore(&old, &new, 1, "").assert_failed(&["does not exist", "Repeat the command"]);
    new.try_run(
        "node start --data data-1 --listen 127.0.0.1:0 --http off",
        "",
    )
    .assert_failed(&["has not finished"]);
    fs::write(last, bytes).unwrap();
    let other = Lab::alone();
    crate::lab::copy_directory(&new.data(1), &other.data(1));

    // A crash has torn the fourth batch, and the store no longer has the first three.
    let log = |lab: &Lab| files(&lab.data(1).join("t-0"));
    let (torn, bytes) = log(&new)
        .into_iter()
        .rfind(|(path, _)| path.extension().is_some_and(|it| it == "log"))
        .unwrap();
    fs::write(torn, &bytes[..bytes.len() - 9]).unwrap();
    for chunk in &crate::tiering::chunks(&old)[..3] {
        fs::remove_file(chunk).unwrap();
    }
    restore(&old, &other, 1, &format!("--backup {}", moments[3]))
        .assert_failed(&["does not exist"]);
    restore(&old, &new, 1, "").succeeded();
    assert!(log(&new).into_values().eq(log(&whole).into_values()));
    new.start_all();
    assert_eq!(read(&new, "t"), records.concat());
}

/// The nodes had a file's line break in their passphrase, and `$(cat FILE)` dropped it.
#[test]
fn a_passphrase_works_with_and_without_its_line_break() {
    for (sealing, opening) in [("sesame\n", "sesame"), ("sesame", "sesame\r\n")] {
        let lab = Lab::with(&[SETTINGS[0], &format!("backup.passphrase={sealing}")]);
        lab.write("password", "the password of alice");
        lab.run("user create alice --new-password-file password", "");
        lab.run("backup now", "");
        let line = format!(
            "cluster restore --from file://{} --data new --json",
            lab.path("store").display()
        );
        let report = lab.try_with(&line, &[("OTTLA_BACKUP_PASSPHRASE", opening)], b"");
        assert!(report.succeeded().contains("alice"));
    }
}

/// The restored cluster looked for its tiered records only at the URL of the restore.
#[test]
fn inherited_records_are_read_from_a_store_that_has_moved() {
    let mut old = Lab::with(&SETTINGS);
    let mut new = Lab::alone();
    old.run("topic create cold --config remote.storage.enable=true", "");
    old.run("produce cold", "a\nb\n");
    old.run("backup now", "");
    old.stop(1);
    restore(
        &old,
        &new,
        1,
        &format!(
            "-c remote.storage.url=file://{}",
            new.path("store").display()
        ),
    )
    .succeeded();
    fs::rename(old.path("store"), new.path("moved")).unwrap();
    new.listen(
        "PLAINTEXT",
        &[SETTINGS[0], "restore.source.url=file://{}/moved"],
    );
    assert_eq!(read(&new, "cold"), "a\nb\n");
}
