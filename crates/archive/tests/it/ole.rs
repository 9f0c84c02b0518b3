//! OLE compound files, with their macros and embedded files.

use types::ArchiveProblem::{Damaged, Encrypted, MemberSizeLimit};

use crate::support::{Sample, Settings, members, python, unpack, unpack_with};

/// Python helpers. `write` adds a stream, and `project` adds a VBA project. `chunk` builds a compressed chunk from
/// literal bytes followed by integer copy tokens.
const PRELUDE: &str = r"
import os, pathlib, subprocess
def write(name, data):
    path = pathlib.Path('root', name)
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(data)
def compound():
    subprocess.run(['gsf', 'createole', '../x.ole', *os.listdir('root')], cwd='root', check=True, stdout=sys.stderr)
    return pathlib.Path('x.ole').read_bytes()
def chunk(literals, *copies):
    tokens = [bytes([byte]) for byte in literals] + [struct.pack('<H', copy) for copy in copies]
    groups = [tokens[at:at + 8] for at in range(0, len(tokens), 8)]
    data = b''.join(bytes([sum((len(t) - 1) << bit for bit, t in enumerate(g))]) + b''.join(g) for g in groups)
    return struct.pack('<H', 0xb000 | len(data) - 1) + data
def record(kind, value):
    return struct.pack('<HI', kind, len(value)) + value
def project(storage, **modules):
    records = struct.pack('<HI6x', 9, 4)
    for name, chunks in modules.items():
        write(f'{storage}/{name}', b'compiled\1' + chunks)
        records += record(0x1a, b'?') + record(0x32, name.encode('utf-16le')) + record(0x31, struct.pack('<I', 8))
    write(f'{storage}/dir', b'\1' + chunk(records + record(0x10, b'')))
";

fn compound_file(program: &str) -> Vec<u8> {
    python(&format!("{PRELUDE}{program}\nout.write(compound())"))
}

#[test]
fn streams_equal_the_original_files() {
    let sample = Sample::new();
    let file = sample.pack("gsf createole ../out.ole *");
    unpack(&file).assert_complete(&sample.files());
    assert_eq!(unpack(&file[..file.len() / 2]).problems(), [Damaged]);
}

#[test]
fn names_of_installers_and_outlook_messages_are_decoded() {
    let file = compound_file(
        r"
write('\5Summary', b'1')
write('\u4840\u430f\u422f', b'2')
write('\u4126\u4825', b'3')
write('attach/__substg1.0_37010102', b'4')
write('attach/__substg1.0_3707001F', 'ä.exe'.encode('utf-16le'))",
    );
    let unpacked = unpack(&file);
    assert_eq!(unpacked.names(), ["!File", "[5]Summary", "attach/__substg1.0_3707001F", "attach/ä.exe", "cab"]);
    assert_eq!(unpacked.content("attach/ä.exe"), b"4");
}

#[test]
fn macros_are_decompressed_wherever_the_project_is() {
    for storage in ["VBA", "Macros/VBA", "_VBA_PROJECT_CUR/VBA"] {
        // The first chunk ends with a full group of tokens. Its last token repeats the previous byte 4,089 times.
        let chunks = r"chunk(b'Sub A()', 4086) + b'\xff\x3f' + b'-' * 4096 + chunk(b'End', 0x2000)";
        let unpacked = unpack(&compound_file(&format!("project('{storage}', Größe={chunks}, B=chunk(b'b'))")));
        let source = format!("Sub A(){}{}EndEnd", ")".repeat(4089), "-".repeat(4096));
        assert_eq!(unpacked.content(&format!("{storage}/Größe.vba")), source.as_bytes());
        assert_eq!(unpacked.content(&format!("{storage}/B.vba")), b"b");
        assert_eq!(unpacked.problems(), []);
    }
}

#[test]
fn faulty_macros_do_not_hide_other_ones() {
    let file = compound_file(
        "project('VBA', Bomb=chunk(b'a', 4092) * 100, Bad=chunk(b'start') + chunk(b'', 0xf000), Good=chunk(b'good'))",
    );
    let mut unpacked = unpack_with(&file, Settings { max_member_bytes: 10_000, ..Settings::default() });
    unpacked.members.retain(|(name, _)| name.ends_with(".vba"));
    assert_eq!(unpacked.members, members(&[("VBA/Bad.vba", "start"), ("VBA/Good.vba", "good")]));
    assert_eq!(unpacked.problems(), [Damaged, MemberSizeLimit]);
}

#[test]
fn embedded_package_is_extracted() {
    let file = compound_file(
        r"
package = b'\2\0a.exe\0C:\\a.exe\0\0\0\3\0' + struct.pack('<I', 4) + b'tmp\0' + struct.pack('<I', 2) + b'MZ' + bytes(9)
write('ObjectPool/_1/\1Ole10Native', struct.pack('<I', len(package)) + package)",
    );
    assert_eq!(unpack(&file).content("ObjectPool/_1/a.exe"), b"MZ");
}

#[test]
fn macros_of_a_presentation_are_found() {
    let file = compound_file(
        "
project('VBA', A=chunk(b'macro'))
inner = compound()
subprocess.run(['rm', '-r', 'root', 'x.ole'], check=True)
data = struct.pack('<I', len(inner)) + zlib.compress(inner)
write('PowerPoint Document', struct.pack('<HHI2xHHI', 15, 1000, 2, 0x10, 0x1011, len(data)) + data)",
    );
    let unpacked = unpack(&file);
    assert_eq!(unpacked.content("object 1!/VBA/A.vba"), b"macro");
    assert_eq!(unpacked.problems(), []);
}

#[test]
fn encrypted_documents_are_reported() {
    for (stream, encrypted, plain) in [
        ("WordDocument", "'<10xH', 0x1300", "'<10xH', 0x1200"),
        ("Workbook", "'<HH16xHH', 0x809, 16, 0x2f, 0", "'<HH16xHH', 0x809, 16, 0xe1, 0"),
        ("Current User", "'<12xI', 0xf3d1c4df", "'<12xI', 0xe391c05f"),
    ] {
        let problems = |fields| unpack(&compound_file(&format!("write('{stream}', struct.pack({fields}))"))).problems();
        assert_eq!(problems(encrypted), [Encrypted], "{stream}");
        assert_eq!(problems(plain), [], "{stream}");
    }
    assert_eq!(unpack(&compound_file("write('EncryptedPackage', b'data')")).problems(), [Encrypted]);
}
