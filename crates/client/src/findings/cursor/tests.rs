//! Tests the cursor file.

use super::*;

fn finding(number: u8) -> FindingId {
    FindingId::from_bytes([number; 16])
}

fn object(number: usize) -> ObjectId {
    ObjectId::new(Digest::of(&number.to_le_bytes()))
}

#[test]
fn reopened_cursor_keeps_its_records_and_its_first_time() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("cursor");
    let mut cursor = Cursor::open(&path, Some(Timestamp(5))).unwrap();
    cursor.record(&[finding(1), finding(2)], Some(object(1))).unwrap();
    cursor.record(&[finding(3)], None).unwrap();
    assert!(matches!(Cursor::open(&path, None), Err(CursorError::Locked { .. })));
    drop(cursor);

    let cursor = Cursor::open(&path, Some(Timestamp(9))).unwrap();
    assert_eq!(cursor.since(), Some(Timestamp(5)));
    assert_eq!(cursor.findings, [1, 2, 3].map(finding).into());
    assert_eq!(cursor.objects, [object(1)].into());
}

#[test]
fn a_write_that_is_cut_anywhere_loses_only_its_last_line() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("cursor");
    Cursor::open(&path, None).unwrap().record(&[finding(1), finding(2)], Some(object(1))).unwrap();
    let whole = fs::read(&path).unwrap();
    for bytes in 0..=105 {
        fs::write(&path, &whole[..whole.len() - 105 + bytes]).unwrap();
        Cursor::open(&path, None).unwrap().record(&[finding(9)], None).unwrap();
        let cursor = Cursor::open(&path, None).unwrap();
        let found = [1, 2, 9].map(|number| cursor.has_finding(&finding(number)));
        assert_eq!((found, cursor.has_object(&object(1))), ([bytes >= 35, bytes >= 70, true], bytes == 105), "{bytes}");
    }
}

#[test]
fn other_files_are_rejected_and_left_unchanged() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("file");
    let long = format!("{HEADER}\n{}", "f".repeat(100));
    for (text, expected) in [
        ("notes", "is not a cursor file"),
        ("dragnet-cursor 2 since=\n", "is not a cursor file"),
        ("dragnet-cursor 1 since=soon\n", "is not a cursor file"),
        ("dragnet-cursor 1 since=\nf 12\n", "line 2 of the cursor file"),
        (&long, "line 2 of the cursor file"),
    ] {
        fs::write(&path, text).unwrap();
        let error = Cursor::open(&path, None).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
        assert_eq!(fs::read_to_string(&path).unwrap(), text);
    }
    assert!(matches!(Cursor::open(Path::new("/dev/null"), None), Err(CursorError::NotACursor { .. })));
    assert!(matches!(Cursor::open(dir.path(), None), Err(CursorError::Io { .. })));
}

#[test]
fn obsolete_objects_are_removed_from_the_file() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("cursor");
    let mut cursor = Cursor::open(&path, Some(Timestamp(5))).unwrap();
    for number in 0..MAX_OBSOLETE_LINES + 2 {
        cursor.record(&[], Some(object(number))).unwrap();
    }
    cursor.record(&[finding(1)], None).unwrap();
    cursor.retain_objects(&[object(7)].into());
    cursor.sync().unwrap();
    cursor.record(&[finding(2)], None).unwrap();
    let expected = format!("{HEADER}5\nf {}\no {}\nf {}\n", finding(1), object(7).0, finding(2));
    assert_eq!(fs::read_to_string(&path).unwrap(), expected);
    assert!(matches!(Cursor::open(&path, None), Err(CursorError::Locked { .. })));
}
