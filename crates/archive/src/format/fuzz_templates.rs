//! Turns a short input into a file that passes the detection of a format.
//!
//! The fuzzer has no seeds, and cannot guess long signatures or reach distant offsets. A template therefore provides
//! the headers, and escape sequences in the input provide keywords and padding.
//!
//! The fuzzer includes this file, so it uses only the standard library.

/// The name of every file. It is a hint for Brotli.
pub(crate) const NAME: &str = "input.br";
/// The byte that starts an escape sequence. The next byte selects a keyword or padding, or stands for this byte.
const ESCAPE: u8 = 0xf7;
const SECTOR_BYTES: usize = 512;
const PADDING: u8 = 0xff;

/// The offset of the input, and the bytes at fixed offsets. The input may overwrite them, and gaps are zeros.
struct Template(usize, &'static [(usize, &'static [u8])]);

/// The headers of a PE file that ends at offset 512.
const PROGRAM: [(usize, &[u8]); 4] = [
    (0, b"MZ"),
    (60, b"\x40\0\0\0PE\0\0\x4c\x01\x01"),
    (84, b"\xe0\0\0\0\x0b\x01"),
    (325, b"\x10\0\0\x80\0\0\0\x80\x01"),
];
const BOOT_SIGNATURE: (usize, &[u8]) = (510, b"\x55\xaa");

/// Files that are the input after a prefix.
const PREFIXES: &[&[u8]] = &[
    b"",
    b"PK\x03\x04",
    b"\x1f\x8b\x08\0\0\0\0\0\0\0",
    b"BZh91AY&SY",
    b"\xfd7zXZ\0\0\0\xff\x12\xd9\x41",
    b"\x28\xb5\x2f\xfd",
    b"\x5d\0\0\x01\0\xff\xff\xff\xff\xff\xff\xff\xff\0",
    b"\x78\x9c",
    b"\x04\x22\x4d\x18",
    b"\x02\x21\x4c\x18",
    // Brotli
    b"\x0b\x02\x80hello\x03",
    b"7z\xbc\xaf\x27\x1c\0\x04",
    b"Rar!\x1a\x07\0\xcf\x90\x73\0\0\x0d\0\0\0\0\0\0\0",
    b"Rar!\x1a\x07\x01\0\xc5\x1a\x33\x32\x03\x01\0\0",
    b"MSCF\0\0\0\0",
    b"!<arch>\n",
    b"0707070000000000011006440000000000000000010000000000000000000000200000000010a\0",
    b"\xc7\x71",
    b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x3e\0\x03\0\xfe\xff\x09\0\x06\0",
    b"hsqs\x01\0\0\0\0\0\0\0\0\x10\0\0\x01\0\0\0\x01\0\x0c\0\0\0\x01\0\x04\0\0\0",
    b"\0\0\0\0\xef\xbe\xad\xdeNullsoftInst\x40\0\0\0\0\x01\0\0",
    b"\x04\0\0\0\x88\0\0\0\x84\0\0\0\x80\0\0\0{\"files\":{\"a\":{",
    b"{\\rtf1{\\object{\\*\\objdata ",
    b"\0\x01\0\0\0\x01\0\0LZFu",
    b"\x78\x9f\x3e\x22\0\0",
    b"ActiveMime\0",
    b"PYZ\0",
    b"MIME-Version: 1.0\nContent-Type: multipart/mixed; boundary=b\n\n--b\n",
    b"\x30\x80\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x07\x02\xa0\x80\x30\x80",
    b"%PDF-1.7\n1 0 obj\n<<",
    b"<html><a href=\"data:;base64,UEsDB",
    b"<?xml version=\"1.0\"?><w:binData>",
    b"begin 644 a\n#86)C\n`\nend\n",
    b"#!/bin/sh\n",
    b"\x7fELF",
    b"\xcf\xfa\xed\xfe",
];

const TEMPLATES: &[Template] = &[
    // tar
    Template(0, &[(257, b"ustar\x0000"), (511, b"\0")]),
    // RPM
    Template(104, &[(0, b"\xed\xab\xee\xdb"), (96, b"\x8e\xad\xe8\x01")]),
    // ISO 9660, from the root directory's record on
    Template(32_924, &[(32_768, b"\x01CD001\x01"), (32_896, b"\0\x08"), (36_863, b"\0")]),
    // OneNote
    Template(64, &[(0, b"\xe4\x52\x5c\x7b\x8c\xd8\xa7\x4d\xae\xb1\x53\x78\xd0\x29\x96\xd3")]),
    // A program's resources, the data after it, and a PyInstaller package
    Template(384, &[PROGRAM[0], PROGRAM[1], PROGRAM[2], PROGRAM[3], (201, b"\x10"), (511, b"\0")]),
    Template(512, &PROGRAM),
    Template(
        512,
        &[
            PROGRAM[0],
            PROGRAM[1],
            PROGRAM[2],
            PROGRAM[3],
            (768, b"MEI\x0c\x0b\x0a\x0b\x0e\0\0\x01\x58\0\0\0\0\0\0\0\x40"),
            (855, b"\0"),
        ],
    ),
    // A partition table
    Template(446, &[(446, b"\0\0\0\0\x83\0\0\0\x01\0\0\0\x07"), BOOT_SIGNATURE, (4095, b"\0")]),
    // FAT12, from the first free entry of its table on
    Template(
        515,
        &[
            (0, b"\xeb\x3c\x90MSDOS5.0\0\x02\x01\x01\0\x01\x10\0\x10\0\xf8\x01"),
            BOOT_SIGNATURE,
            (512, b"\xf8\xff\xff"),
            (8191, b"\0"),
        ],
    ),
    // NTFS, from the first record's fields on
    Template(
        516,
        &[
            (0, b"\xeb\x52\x90NTFS    \0\x02\x01"),
            (40, b"\x0f"),
            (48, b"\x01"),
            (64, b"\x01"),
            BOOT_SIGNATURE,
            (512, b"FILE"),
            (8191, b"\0"),
        ],
    ),
    // A dynamic VHD with blocks of 1 sector, from its block table on
    Template(
        1024,
        &[
            (0, b"conectix"),
            (22, b"\x02"),
            (54, b"\x20"),
            (63, b"\x03"),
            (512, b"cxsparse"),
            (534, b"\x04"),
            (543, b"\x10\0\0\x02"),
        ],
    ),
    // VHDX, from its region table on
    Template((192 << 10) + 8, &[(0, b"vhdxfile"), (64 << 10, b"head"), (192 << 10, b"regi")]),
];

#[rustfmt::skip]
const KEYWORDS: &[&[u8]] = &[
    // Archives
    b"PK\x01\x02", b"PK\x03\x04", b"PK\x05\x06", b"MSCF\0\0\0\0", b"TRAILER!!!\0",
    b"\"files\":{", b"\"offset\":", b"\"size\":",
    // PDF
    b" 0 obj\n<<", b" 0 R", b">>stream\n", b"\nendstream\nendobj\n", b"trailer<<", b"/Length ",
    b"/Filter", b"/FlateDecode",
    b"/LZWDecode", b"/ASCII85Decode", b"/ASCIIHexDecode", b"/RunLengthDecode",
    b"/DecodeParms<</Predictor ", b"/Columns ",
    b"/Type/ObjStm/N 1/First ", b"/Type/EmbeddedFile", b"/EF<</F ", b"/JS", b"/Encrypt<</Filter/Standard/V ",
    // RTF and OneNote
    b"\\objdata ", b"\\bin", b"0105000002000000", b"\xe7\x16\xe3\xbd\x65\x26\x11\x45\xa4\xc4\x8d\x4d\x0b\x7a\x9e\xac",
    // E-mail and text
    b"\nContent-Type: ", b"message/rfc822", b"\nContent-Transfer-Encoding: ", b"base64",
    b"quoted-printable", b"; filename*=",
    b"\nbegin 644 ", b"\nbegin-base64 644 ", b"<script>atob('", b"</w:binData>",
    // GPT, and the regions and metadata items of VHDX
    b"EFI PART",
    b"\x66\x77\xc2\x2d\x23\xf6\x00\x42\x9d\x64\x11\x5e\x9b\xfd\x4a\x08",
    b"\x06\xa2\x7c\x8b\x90\x47\x9a\x4b\xb8\xfe\x57\x5f\x05\x0f\x88\x6e",
    b"\x37\x67\xa1\xca\x36\xfa\x43\x4d\xb3\xb6\x33\xf0\xaa\x44\xe7\x6b",
    b"\x24\x42\xa5\x2f\x1b\xcd\x76\x48\xb2\x11\x5d\xbe\xd8\x3b\xf4\xb8",
    b"\x1d\xbf\x41\x81\x6f\xa9\x09\x47\xba\x47\xf2\x33\xa8\xfa\xab\x5f",
];

/// Returns the file for `input` in the template that `selector` picks.
pub(crate) fn build(selector: u8, input: &[u8]) -> Vec<u8> {
    let index = usize::from(selector) % (PREFIXES.len() + TEMPLATES.len());
    if let Some(prefix) = PREFIXES.get(index) {
        return [prefix, &expand(input, prefix.len())[..]].concat();
    }
    let Template(start, fixed) = TEMPLATES[index - PREFIXES.len()];
    let (input, mut file) = (expand(input, start), Vec::new());
    for (offset, bytes) in fixed.iter().copied().chain([(start, &input[..])]) {
        file.resize(file.len().max(offset + bytes.len()), 0);
        file[offset..][..bytes.len()].copy_from_slice(bytes);
    }
    file
}

/// Replaces the escape sequences in `input`, which starts at offset `start` of the file.
fn expand(mut input: &[u8], start: usize) -> Vec<u8> {
    let mut output = Vec::new();
    while let Some(&byte) = input.split_off_first() {
        match if byte == ESCAPE { input.split_off_first() } else { None } {
            Some(&PADDING) => output.resize((start + output.len()).next_multiple_of(SECTOR_BYTES) - start, 0),
            Some(&index) => output.extend_from_slice(KEYWORDS.get(usize::from(index)).copied().unwrap_or(&[ESCAPE])),
            None => output.push(byte),
        }
    }
    output
}
