//! `ar` and cpio archives, and the Debian and RPM packages that are made of them.

use types::ArchiveProblem::{Damaged, MemberSizeLimit};

use crate::support::{Sample, Settings, assert_survives_damage, build, members, python, unpack, unpack_with};

const LONG_NAME: &str = "a name of more than 16 bytes";

/// Builds a package in format 4. RPM 6 can default to format 6, whose payload is reported as unsupported.
fn rpm(sample: &Sample, payload: &str) -> Vec<u8> {
    sample.pack(&format!(
        r#"printf '%s\n' 'Name: x' 'Version: 1' 'Release: 1' 'Summary: x' 'License: x' 'AutoReqProv: no' \
             %description %install "cp -r $PWD/. %{{buildroot}}" %files '/*' > ../x.spec
           rpmbuild -bb ../x.spec -D "_topdir $PWD/../rpm" -D "_rpmdir $PWD/.." -D '_rpmfilename out.rpm' \
             -D "_dbpath $PWD/../db" -D '__os_install_post %nil' -D '_rpmformat 4' \
             -D '_binary_payload {payload}'"#
    ))
}

#[test]
fn ar_gives_the_original_files_with_gnu_and_bsd_names() {
    for command in ["ar rc x.a", "bsdtar --format=arbsd -cf x.a"] {
        let archive = build(&format!("printf odd > a; : > b; echo long > '{LONG_NAME}'; {command} a* b; cat x.a"));
        unpack(&archive).assert_complete(&members(&[("a", "odd"), (LONG_NAME, "long\n"), ("b", "")]));
    }
}

#[test]
fn static_library_has_only_its_objects() {
    let unpacked = unpack(&build("echo 'int a;' | cc -xc -c -o a.o -; ar rcs x.a a.o; cat x.a"));
    assert_eq!(unpacked.names(), ["a.o"]);
    assert_eq!(unpacked.problems(), []);
}

#[test]
fn truncated_ar_keeps_what_exists() {
    let archive = build("echo first > a; echo seconds > b; ar rc x.a a b; cat x.a");
    let unpacked = unpack(&archive[..archive.len() - 2]);
    assert_eq!(unpacked.members, members(&[("a", "first\n"), ("b", "second")]));
    assert_eq!(unpacked.problems(), [Damaged]);
    assert_eq!(unpack(&archive[..archive.len() - 20]).problems(), [Damaged]);
}

#[test]
fn debian_package_gives_its_files_and_scripts() {
    let unpacked = unpack(&build(
        r"umask 022; mkdir -p p/DEBIAN p/usr; echo tool > p/usr/tool; echo script > p/DEBIAN/postinst
          chmod 755 p/DEBIAN/postinst
          printf 'Package: x\nVersion: 1\nArchitecture: all\nMaintainer: x\nDescription: x\n' > p/DEBIAN/control
          dpkg-deb -Zxz -b p x.deb >&2; cat x.deb",
    ));
    assert_eq!(unpacked.content("data.tar.xz!/usr/tool"), b"tool\n");
    assert_eq!(unpacked.content("control.tar.xz!/postinst"), b"script\n");
    assert_eq!(unpacked.problems(), []);
}

#[test]
fn cpio_gives_the_original_files() {
    let sample = Sample::new();
    for format in ["newc", "odc"] {
        let archive = sample.pack(&format!("ln -sf a.txt link; bsdtar --format={format} -cf ../out.cpio ."));
        unpack(&archive).assert_complete(&sample.files());
        assert_eq!(unpack(&archive[..archive.len() / 2]).problems(), [Damaged]);
    }
}

#[test]
fn concatenated_cpio_archives_are_all_read() {
    let archive = build("echo 1 > a; echo 2 > b; bsdtar --format=newc -cf - a; bsdtar --format=newc -cf - b");
    assert_eq!(unpack(&archive).content("[trailing data]!/b"), b"2\n");
}

#[test]
fn rpm_gives_the_original_files() {
    let sample = Sample::new();
    for payload in ["w1.gzdio", "w1.xzdio", "w1.zstdio", "w1.lzdio", "w.ufdio"] {
        unpack(&rpm(&sample, payload)).assert_complete(&sample.files());
    }
}

#[test]
fn rpm_is_read_around_faults() {
    let package = rpm(&Sample::new(), "w1.gzdio");
    let unpacked = unpack_with(&package, Settings { max_member_bytes: 1000, ..Settings::default() });
    assert_eq!(unpacked.names(), ["a.txt", "dir/sub/größe 文件.txt", "empty"]);
    assert_eq!(unpacked.problems(), [MemberSizeLimit]);
    for length in [200, package.len() / 2, package.len() - 1] {
        assert_eq!(unpack(&package[..length]).problems(), [Damaged]);
    }
}

#[test]
fn binary_cpio_is_read_in_both_byte_orders() {
    let expected = members(&[("a", "odd"), ("bc", "even")]);
    let little = build("printf odd > a; printf even > bc; bsdtar --format=bin -cf - a bc");
    let big = python(
        r"for name, data in [(b'a\0', b'odd'), (b'bc\0', b'even'), (b'TRAILER!!!\0', b'')]:
    out.write(struct.pack('>8HIHI', 0o70707, 0, 0, 0o100644, 0, 0, 1, 0, 0, len(name), len(data)))
    for field in name, data: out.write(field + bytes(len(field) % 2))",
    );
    for archive in [little, big] {
        unpack(&archive).assert_complete(&expected);
        assert_survives_damage(&archive);
    }
}
