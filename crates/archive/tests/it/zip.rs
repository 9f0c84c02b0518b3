//! ZIP files: methods, encryption, names, prefixes and damage.

use types::ArchiveProblem::{Damaged, Encrypted, Unsupported};

use crate::support::{Sample, Settings, build, members, noise, python, unpack, unpack_with};

fn passwords(list: impl IntoIterator<Item = impl Into<Vec<u8>>>) -> Settings {
    Settings { passwords: list.into_iter().map(Into::into).collect(), ..Settings::default() }
}

fn position(bytes: &[u8], needle: &[u8]) -> usize {
    memchr::memmem::find(bytes, needle).expect("the archive contains the text")
}

#[test]
fn members_equal_the_original_files() {
    let sample = Sample::new();
    for script in [
        "zip -qr ../out.zip .",
        "zip -qr -0 ../out.zip .",
        "zip -qr -fz ../out.zip .",
        "zip -qr - . | cat > ../out.zip",
        "zip -qr -Z bzip2 ../out.zip .",
        "7z a -mm=Deflate64 ../out.zip .",
        "7z a -mm=LZMA ../out.zip .",
        "7z a -mm=LZMA:eos=off ../out.zip .",
        "7z a -mm=XZ ../out.zip .",
        "bsdtar -a -cf ../out.zip .",
        "python3 -m zipfile -c ../out.zip *",
    ] {
        println!("{script}");
        unpack(&sample.pack(script)).assert_complete(&sample.files());
    }
}

#[test]
fn zstd_method_is_supported() {
    let zip = python(
        "import subprocess
data = subprocess.check_output(['zstd'], input=b'content')
with zipfile.ZipFile(out, 'w') as z:
    z.writestr('a', data)
    z.filelist[0].compress_type, z.filelist[0].CRC = 93, zlib.crc32(b'content')
struct.pack_into('<H4xI', out.getbuffer(), 8, 93, zlib.crc32(b'content'))",
    );
    unpack(&zip).assert_complete(&members(&[("a", "content")]));
}

#[test]
fn unsupported_method_does_not_stop_other_members() {
    let unpacked = unpack(&build("seq 999 > a; seq 9 > b; 7z a -mm=PPMd x.zip a >&2; zip -q x.zip b; cat x.zip"));
    assert_eq!((unpacked.problems(), unpacked.names()), (vec![Unsupported], vec!["b"]));
    assert_eq!(unpacked.report.problems[0].to_string(), "a: unsupported (ZIP compression method 98)");
}

#[test]
fn encrypted_members_need_the_right_password() {
    let sample = Sample::new();
    for script in [
        "zip -qr -P secret ../out.zip .",
        "zip -qr -0 -P secret ../out.zip .",
        "7z a -psecret -mem=ZipCrypto ../out.zip .",
        "7z a -psecret -mem=AES128 ../out.zip .",
        "7z a -psecret -mem=AES192 -mm=LZMA ../out.zip .",
        "7z a -psecret -mem=AES256 ../out.zip .",
    ] {
        println!("{script}");
        let zip = sample.pack(script);
        unpack_with(&zip, passwords(["infected", "secret"])).assert_complete(&sample.files());
        let locked = unpack(&zip);
        assert_eq!(locked.problems(), [Encrypted]);
        assert!(locked.members.iter().all(|(_, content)| content.is_empty()));
    }
}

#[test]
fn wrong_passwords_that_pass_the_check_byte_are_skipped() {
    // About 20 of these wrong passwords match the check byte by chance.
    let wrong = || (0..5000).map(|number| format!("wrong{number}"));
    for level in [0, 6] {
        let zip = build(&format!("seq 100 > a; zip -q -{level} -P secret x.zip a; cat x.zip"));
        let unpacked = unpack_with(&zip, passwords(wrong().chain(["secret".to_owned()])));
        unpacked.assert_complete(&vec![("a".to_owned(), build("seq 100"))]);
        assert_eq!(unpacked.report.expanded_bytes, build("seq 100").len() as u64);
        let locked = unpack_with(&zip, passwords(wrong()));
        assert_eq!((locked.problems(), locked.names(), locked.report.expanded_bytes), (vec![Encrypted], vec![], 0));
    }
}

#[test]
fn members_may_have_different_passwords() {
    let zip = build("for p in one other two; do echo $p > $p; zip -q -P $p x.zip $p; done; cat x.zip");
    let unpacked = unpack_with(&zip, passwords(["two", "one"]));
    assert_eq!((unpacked.problems(), unpacked.names()), (vec![Encrypted], vec!["one", "two"]));
    assert_eq!(unpacked.report.problems[0].member, ["other"]);
}

#[test]
fn after_many_failures_only_the_last_successful_password_is_tried() {
    let zip = build(
        "for name in first new last {1..20}; do echo $name > $name; done
         zip -q -P known x.zip first; zip -q -P unknown x.zip {1..20}; zip -q -P new x.zip new; zip -q -P known x.zip last
         cat x.zip",
    );
    let list = (0..1000).map(|number| number.to_string()).chain(["new".to_owned(), "known".to_owned()]);
    let unpacked = unpack_with(&zip, passwords(list));
    assert_eq!((unpacked.problems(), unpacked.names()), (vec![Encrypted], vec!["first", "last"]));
}

#[test]
fn prefixes_and_trailing_data_do_not_hide_members() {
    let sample = Sample::new();
    let program = std::fs::read("/bin/sh").unwrap();
    for options in ["", "-fz"] {
        let zip = sample.pack(&format!("zip -qr {options} ../out.zip ."));
        let (script, signature, long) = (&b"#!/bin/sh\nexit\n"[..], &noise(9000)[..], &noise(200_000)[..]);
        for (prefix, suffix) in [(script, &[][..]), (script, signature), (&program, long), (&[], long)] {
            let mut expected = sample.files();
            if !suffix.is_empty() {
                expected.insert(0, ("[trailing data]".to_owned(), suffix.to_vec()));
            }
            unpack(&[prefix, &zip, suffix].concat()).assert_complete(&expected);
        }
    }
    let adjusted = sample.pack("zip -qr - . | cat /bin/sh - > ../out.zip; zip -qA ../out.zip");
    unpack(&adjusted).assert_complete(&sample.files());
}

#[test]
fn duplicate_names_and_directories_with_content_are_visited() {
    let zip = python(
        "with zipfile.ZipFile(out, 'w', zipfile.ZIP_DEFLATED) as z:
    for name, data in [('a', '1'), ('a', '2'), ('empty/', ''), ('full/', '3')]: z.writestr(name, data)",
    );
    unpack(&zip).assert_complete(&members(&[("a", "1"), ("a", "2"), ("full/", "3")]));
}

#[test]
fn entries_that_the_directory_omits_are_visited() {
    let zip = python(
        "with zipfile.ZipFile(out, 'w') as z:
    for name in 'abcde': z.writestr(name, name)
    del z.filelist[::2]",
    );
    unpack(&zip).assert_complete(&members(&[("a", "a"), ("b", "b"), ("c", "c"), ("d", "d"), ("e", "e")]));
    let concatenated = build("for name in a b; do printf $name > $name; zip -q - $name | cat; done");
    unpack(&concatenated).assert_complete(&members(&[("a", "a"), ("b", "b")]));
}

#[test]
fn links_are_scanned_like_files() {
    let zip = build("ln -s 'start evil.exe' run.bat; zip -qy x.zip run.bat; cat x.zip");
    unpack(&zip).assert_complete(&members(&[("run.bat", "start evil.exe")]));
}

#[test]
fn central_record_cannot_hide_what_the_local_header_describes() {
    for command in ["zip -q x.zip a b; cat x.zip", "zip -q -0 x.zip a b; cat x.zip", "zip -q - a b | cat"] {
        let mut zip = build(&format!("seq 1000 > a; echo > b; {command}"));
        let record = position(&zip, b"PK\x01\x02");
        // The checksum and both sizes.
        zip[record + 16..record + 28].fill(0);
        let unpacked = unpack(&zip);
        assert_eq!((unpacked.problems(), unpacked.names()), (vec![Damaged], vec!["a", "a", "b"]), "{command}");
        assert!(unpacked.members[1].1 == build("seq 1000"), "{command}");
    }
}

#[test]
fn archive_after_the_end_record_is_opened() {
    let hidden = build("printf hidden > b; 7z a x.7z b >&2; cat x.7z");
    let commented = build("echo > a; echo comment | zip -qz x.zip a; cat x.zip");
    for zip in [commented, python("zipfile.ZipFile(out, 'w').close()")] {
        let unpacked = unpack(&[&zip[..], &hidden].concat());
        assert_eq!((unpacked.problems(), unpacked.content("[trailing data]!/b")), (vec![], &b"hidden"[..]));
    }
}

#[test]
fn names_are_decoded() {
    let zip = python(
        r"with zipfile.ZipFile(out, 'w') as z:
    for name in ['dir\\file', 'grXXe', '../up', 'n' * 5000 + '.exe']: z.writestr(name, '')
    info, name = zipfile.ZipInfo('legacy'), 'файл'.encode()
    info.extra = struct.pack('<HHBI', 0x7075, 5 + len(name), 1, zlib.crc32(b'legacy')) + name
    z.writestr(info, '')
out = io.BytesIO(out.getvalue().replace(b'grXXe', 'größe'.encode('cp437')))",
    );
    let long = format!("…{}.exe", "n".repeat(archive::MAX_NAME_BYTES - 7));
    assert_eq!(unpack(&zip).names(), ["../up", "dir/file", "größe", "файл", &long]);
}

#[test]
fn empty_archive_has_no_members() {
    unpack(&python("zipfile.ZipFile(out, 'w').close()")).assert_complete(&Vec::new());
}

#[test]
fn truncated_archive_keeps_its_readable_members() {
    let sample = Sample::new();
    for script in [
        "zip -q ../out.zip a.txt dir/numbers noise",
        "zip -q -0 ../out.zip a.txt dir/numbers noise",
        "zip -q - a.txt dir/numbers noise | cat > ../out.zip",
        "zip -q -P infected ../out.zip a.txt dir/numbers noise",
        "7z a -pinfected -mem=AES256 ../out.zip a.txt dir/numbers noise",
    ] {
        println!("{script}");
        let zip = sample.pack(script);
        let unpacked = unpack(&zip[..zip.len() - 100_000]);
        assert_eq!((unpacked.problems(), unpacked.names()), (vec![Damaged], vec!["a.txt", "dir/numbers", "noise"]));
        assert_eq!(unpacked.report.problems[0].to_string(), "noise: damaged (truncated)");
        assert!(unpacked.content("dir/numbers") == build("seq 90000"));
        assert!(unpacked.content("noise").starts_with(&noise(190_000)));
    }
}

#[test]
fn truncated_archive_is_not_mistaken_for_its_last_member() {
    let zip = build("echo > a; zip -q inner.zip a; zip -q -0 x.zip inner.zip; head -c -30 x.zip");
    let unpacked = unpack(&zip);
    assert_eq!((unpacked.problems(), unpacked.names()), (vec![Damaged], vec!["inner.zip", "inner.zip!/a"]));
}

#[test]
fn corrupt_member_is_scanned_and_reported() {
    let mut zip = build("printf first > a; printf second > b; zip -q x.zip a b; cat x.zip");
    let at = position(&zip, b"first");
    zip[at] = b'F';
    let unpacked = unpack(&zip);
    assert_eq!(unpacked.members, members(&[("a", "First"), ("b", "second")]));
    assert_eq!(unpacked.report.problems[0].to_string(), "a: damaged (wrong checksum)");
}

#[test]
fn parts_of_a_split_archive_are_never_complete() {
    let sample = Sample::new();
    let part = |name: &str| sample.pack(&format!("rm -f ../x.z*; zip -qr -s 200k ../x.zip .; cp ../{name} ../out.zip"));
    assert!(unpack(&part("x.z01")).problems().contains(&Damaged));
    assert!(unpack(&part("x.zip")).problems().contains(&Unsupported));
}

/// Returns a ZIP file with the member `a`, whose two headers have these flags and this method.
fn falsified(level: u8, flags: u8, method: Option<u16>) -> Vec<u8> {
    let mut zip = build(&format!("seq 100 > a; zip -q -{level} x.zip a; cat x.zip"));
    for at in [6, position(&zip, b"PK\x01\x02") + 8] {
        zip[at] |= flags;
        if let Some(method) = method {
            zip[at + 2..at + 4].copy_from_slice(&method.to_le_bytes());
        }
    }
    zip
}

#[test]
fn false_flags_and_methods_are_ignored_as_on_android() {
    let expected = vec![("a".to_owned(), build("seq 100"))];
    for level in [0, 6] {
        for (flags, method) in [(1, None), (0x41, None), (0, Some(0x4a3b)), (1, Some(0x4a3b))] {
            unpack(&falsified(level, flags, method)).assert_complete(&expected);
        }
        // The data could also be valid PPMd.
        let ambiguous = unpack(&falsified(level, 0, Some(98)));
        assert_eq!((ambiguous.problems(), &ambiguous.members), (vec![Unsupported], &expected));
    }
}

#[test]
fn false_compressed_size_of_stored_data_is_ignored() {
    let mut zip = falsified(0, 0, Some(0x4a3b));
    for at in [18, position(&zip, b"PK\x01\x02") + 20] {
        zip[at..at + 4].copy_from_slice(&7_u32.to_le_bytes());
    }
    unpack(&zip).assert_complete(&vec![("a".to_owned(), build("seq 100"))]);
}

#[test]
fn encrypted_data_that_happens_to_inflate_is_not_counted_as_unpacked() {
    let mut zip = falsified(6, 1, None);
    for checksum in [14, position(&zip, b"PK\x01\x02") + 16] {
        zip[checksum] ^= 1;
    }
    let locked = unpack(&zip);
    assert_eq!((locked.problems(), locked.report.expanded_bytes), (vec![Encrypted], 0));
}

#[test]
fn checksum_of_a_prefix_does_not_make_encrypted_data_clean() {
    let mut zip = falsified(0, 1, None);
    let record = position(&zip, b"PK\x01\x02");
    zip[record + 16..record + 20].copy_from_slice(&crc32fast::hash(b"1\n").to_le_bytes());
    zip[record + 24..record + 28].copy_from_slice(&2_u32.to_le_bytes());
    assert_eq!(unpack(&zip).problems(), [Encrypted]);
}

#[test]
fn passwords_are_tried_in_code_pages() {
    let cases = [("grün", "CP1252"), ("grün", "CP437"), ("søn", "CP850"), ("пароль", "CP866"), ("密码", "GBK")];
    for (password, encoding) in cases.into_iter().chain([("пароль", "CP1251"), ("パス", "SHIFT_JIS")]) {
        let zip = build(&format!("printf text > a; zip -q -P \"$(printf {password} | iconv -t {encoding})\" - a"));
        unpack_with(&zip, passwords(["wrong", password])).assert_complete(&members(&[("a", "text")]));
    }
}

#[test]
fn password_in_a_code_page_is_tried_as_unicode_and_as_on_dos() {
    for command in ["7z a -pcafé x a >&2; cat x.7z", "zip -q -P café - a", r"zip -q -P $'caf\x82' - a"] {
        let archive = build(&format!("printf text > a; {command}"));
        unpack_with(&archive, passwords([b"caf\xe9"])).assert_complete(&members(&[("a", "text")]));
    }
}
