//! Tests the descriptions of small executables and other files.

use engine::describe;
use types::{FileFormat, FileTrait};

use crate::file_types::small_pe;

/// Formats the properties and table rows, one per line.
fn lines(format: &FileFormat) -> Vec<String> {
    let mut lines: Vec<_> = format.properties.iter().map(|it| format!("{}: {}", it.name, it.value)).collect();
    for table in &format.tables {
        lines.extend(table.rows.iter().map(|row| format!("{}: {}", table.name, row.join(" "))));
    }
    lines
}

pub(crate) fn put(file: &mut [u8], fields: &[(usize, u32)]) {
    for (at, value) in fields {
        file[*at..][..4].copy_from_slice(&value.to_le_bytes());
    }
}

/// Returns a PE file that imports `a.dll`'s function number 7.
fn pe() -> Vec<u8> {
    let mut file = small_pe();
    put(&mut file, &[(0x88, 1_700_000_000), (0xa8, 0x210), (0xb4, 0x40_0000), (0xdc, 3), (0x19c, 0x6000_0000)]);
    put(&mut file, &[(0x100, 512), (0x104, 40), (0x184, 512), (512, 560), (524, 580), (528, 560), (560, 0x8000_0007)]);
    file[580..585].copy_from_slice(b"a.dll");
    file
}

/// Returns a 64-bit executable with one segment.
fn elf() -> Vec<u8> {
    let mut file = vec![0; 256];
    file[..7].copy_from_slice(b"\x7fELF\x02\x01\x01");
    put(&mut file, &[(16, 0x3e_0002), (20, 1), (24, 0x1080), (32, 64), (52, 0x38_0040), (56, 1)]);
    put(&mut file, &[(64, 1), (68, 5), (80, 0x1000), (96, 256), (104, 256)]);
    file
}

/// Returns an arm64 executable with one segment.
fn macho() -> Vec<u8> {
    let mut file = vec![0; 104];
    put(&mut file, &[(0, 0xfeed_facf), (4, 0x100_000c), (12, 2), (16, 1), (20, 72)]);
    put(&mut file, &[(32, 0x19), (36, 72), (56, 0x1000), (64, 104), (80, 104), (88, 5), (92, 5)]);
    file[40..46].copy_from_slice(b"__TEXT");
    file
}

#[test]
fn describes_a_pe_file() {
    let format = describe(&pe());
    assert_eq!((format.name.as_deref(), format.error.as_deref()), (Some("pe"), None));
    let expected = [
        "Type: EXE",
        "Machine: I386",
        "Subsystem: WINDOWS_CUI",
        "Compile time: 2023-11-14T22:13:20Z",
        "Image base: 0x400000",
        "Entry point: 0x210",
        "Imphash: 61a0c73db3cdd7892bf4bd3bcbdc212f",
        "Sections: alpha 0x200 512 0x200 512 r-x",
        "Imports: a.dll ord7",
    ];
    assert_eq!(lines(&format), expected);
    assert_eq!(format.traits, [FileTrait::Imphash("61a0c73db3cdd7892bf4bd3bcbdc212f".to_owned())]);
}

#[test]
fn describes_an_elf_file() {
    let format = describe(&elf());
    assert_eq!((format.name.as_deref(), format.mime_type.as_str()), (Some("elf"), "application/x-executable"));
    let expected =
        ["Type: EXEC", "Machine: X86_64", "Entry point offset: 0x80", "Segments: LOAD 0x1000 256 0x0 256 r-x"];
    assert_eq!(lines(&format), expected);
}

#[test]
fn describes_each_architecture_of_a_macho_file() {
    assert_eq!(lines(&describe(&macho())), ["Type: EXECUTE", "CPU: arm64", "Segments: __TEXT 0x1000 104 0x0 104 r-x"]);
    let header = [0xcafe_babe, 1, 0x100_000c, 0, 28, 104, 0].map(u32::to_be_bytes).concat();
    let expected = [
        "Architectures: 1",
        "Type (1: arm64): EXECUTE",
        "CPU (1: arm64): arm64",
        "Segments (1: arm64): __TEXT 0x1000 104 0x0 104 r-x",
    ];
    assert_eq!(lines(&describe(&[header, macho()].concat())), expected);
}

#[test]
fn other_files_have_only_a_type() {
    let text =
        FileFormat { description: "ASCII text".to_owned(), mime_type: "text/plain".to_owned(), ..Default::default() };
    assert_eq!(describe(b"some words\n"), text);
    assert_eq!(describe(b"").description, "empty");
    let java = describe(b"\xca\xfe\xba\xbe\0\0\0\x34 and so on");
    assert_eq!((java.name, java.error), (None, None));
}

#[test]
fn truncated_headers_are_reported() {
    for (file, error) in [
        (pe(), "the file starts with MZ, but has no valid PE header"),
        (elf(), "the ELF header is truncated or invalid"),
        (macho(), "the Mach-O header is truncated or invalid"),
    ] {
        let format = describe(&file[..20]);
        assert_eq!((format.name, format.error.as_deref()), (None, Some(error)));
    }
}
