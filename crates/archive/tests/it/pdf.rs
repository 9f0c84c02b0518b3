//! PDF documents, written by qpdf or, if they are unusual, by hand.

use types::ArchiveProblem::{Damaged, Encrypted, MemberSizeLimit, Unsupported};

use crate::support::{
    Settings, assert_survives_damage, build, members, noise, python, sh, try_unpack, unpack, unpack_with,
};

/// Python functions that write objects. The result has no cross-reference table.
const WRITER: &str = r"
import base64
z = zlib.compress
def put(text): out.write(text.encode('latin-1') if isinstance(text, str) else text)
def obj(number, value): put(f'{number} 0 obj\n{value}\nendobj\n')
def stream(number, entries, data, length=None):
    put(f'{number} 0 obj\n<< {entries} /Length {len(data) if length is None else length} >>\nstream\n')
    put(data + b'\nendstream\nendobj\n')
put('%PDF-1.7\n')
";

fn pdf(program: &str) -> Vec<u8> {
    python(&format!("{WRITER}{program}"))
}

/// Returns a directory with `in.pdf`, which has a link, two scripts, metadata and an attachment.
fn sample() -> tempfile::TempDir {
    let plain = pdf(r"
obj(1, '<< /Type /Catalog /Pages 2 0 R /Metadata 6 0 R /OpenAction << /S /JavaScript /JS 4 0 R /Next 5 0 R >> >>')
obj(2, '<< /Type /Pages /Count 1 /Kids [3 0 R] >>')
obj(3, '<< /Type /Page /Parent 2 0 R /MediaBox [0 0 9 9] /Annots [<< /A << /URI (https://example.com/) >> >>] >>')
stream(4, '', b'first()')
obj(5, r'<< /S /JavaScript /JS (second\050\051) >>')
stream(6, '/Type /Metadata /Subtype /XML', b'<?xpacket?>')
put('trailer << /Root 1 0 R /Size 7 >>')");
    let dir = tempfile::TempDir::new().expect("a temporary directory");
    std::fs::write(dir.path().join("plain.pdf"), plain).expect("the directory is writable");
    std::fs::write(dir.path().join("größe 文.bin"), noise(70_000)).expect("the directory is writable");
    sh(&dir, "qpdf --no-warn --warning-exit-0 plain.pdf --add-attachment gr* -- in.pdf");
    dir
}

#[track_caller]
fn assert_is_sample(file: &[u8], passwords: &[&str], label: &str) {
    let passwords = passwords.iter().map(|password| password.as_bytes().to_vec()).collect();
    let unpacked = unpack_with(file, Settings { passwords, ..Settings::default() });
    assert_eq!(unpacked.report.problems, [], "{label}");
    assert!(unpacked.content("größe 文.bin") == noise(70_000), "{label}");
    assert!(unpacked.members.iter().any(|(name, content)| name.ends_with(".js") && content == b"first()"), "{label}");
    for text in ["second()", "/URI (https://example.com/)", "<?xpacket?>"] {
        let mut contents = unpacked.members.iter().map(|member| &member.1[..]).chain([file]);
        assert!(contents.any(|content| memchr::memmem::find(content, text.as_bytes()).is_some()), "{label}: {text}");
    }
}

#[test]
fn documents_of_qpdf_are_opened() {
    let dir = sample();
    for options in ["", "--object-streams=generate", "--linearize", "--qdf", "--linearize --object-streams=generate"] {
        assert_is_sample(&sh(&dir, &format!("qpdf in.pdf {options} -")), &[], options);
    }
}

#[test]
fn every_revision_of_the_encryption_is_opened_with_either_password() {
    let dir = sample();
    let encrypt = |options: &str| sh(&dir, &format!("qpdf in.pdf --allow-weak-crypto --encrypt {options} -"));
    for method in [
        "40",
        "128",
        "128 --force-V4",
        "128 --use-aes=y",
        "128 --use-aes=y --cleartext-metadata",
        "256 --force-R5",
        "256",
    ] {
        assert_is_sample(&encrypt(&format!("'' owner {method} --")), &[], method);
        let locked = encrypt(&format!("üser owner {method} -- --object-streams=generate"));
        assert_is_sample(&locked, &["wrong", "üser"], method);
        assert_is_sample(&locked, &["owner"], method);
        assert_eq!(unpack(&locked).problems(), [Encrypted], "{method}");
    }
}

#[test]
fn last_trailer_needs_no_identifier() {
    const PROGRAM: &str = r"
from hashlib import md5
def rc4(key, data):
    s, j, result = list(range(256)), 0, bytearray()
    for i in range(256): j = (j + s[i] + key[i % len(key)]) % 256; s[i], s[j] = s[j], s[i]
    j = 0
    for i, byte in enumerate(data, 1):
        j = (j + s[i]) % 256; s[i], s[j] = s[j], s[i]; result.append(byte ^ s[(s[i] + s[j]) % 256])
    return bytes(result)
padding, owner = bytes.fromhex('28bf4e5e4e758a4164004e56fffa01082e2e00b6d0683e802f0ca9fe6453697a'), bytes(32)
key = md5(padding + owner + struct.pack('<i', -4) + identifier).digest()[:5]
put('trailer << /Root 1 0 R /Encrypt 3 0 R /ID [(first) (first)] >>\n')
obj(1, '<< /Type /Catalog >>')
stream(2, '', rc4(md5(key + b'\2\0\0\0\0').digest()[:10], b'secret'))
obj(3, f'<< /Filter /Standard /V 1 /R 2 /P -4 /O <{owner.hex()}> /U <{rc4(key, padding).hex()}> >>')
put('trailer << /Encrypt 3 0 R >>')";
    let encrypted_with = |id: &str| unpack(&pdf(&format!("identifier = b'{id}'{PROGRAM}")));
    for id in ["first", ""] {
        let unpacked = encrypted_with(id);
        assert_eq!(unpacked.problems(), [], "{id}");
        assert_eq!(unpacked.content("object 2"), b"secret");
    }
    assert_eq!(encrypted_with("other").problems(), [Encrypted]);
}

#[test]
fn identity_streams_are_scanned_without_the_password() {
    let unpacked = unpack(&pdf(r"
stream(1, '/Filter [/Crypt /FlateDecode]', z(b'open'))
stream(2, '/Filter /FlateDecode', bytes(range(64)))
put('trailer << /Encrypt << /Filter /Adobe.PubSec /V 4 /StmF /A /CF << /A << /CFM /AESV2 >> >> >> >>')"));
    assert_eq!(unpacked.problems(), [Encrypted]);
    assert_eq!(unpacked.members, members(&[("object 1", "open")]));
}

#[test]
fn references_decide_what_is_an_attachment_or_a_script() {
    let file = pdf(r"
image = '/Subtype /Image /Width 1 /Height 1 /Filter /Fl'
obj(1, '<< /F 2 0 R /#45F 3 0 R /Next [<< /J#53 5 0 R >> << /JS <61 62> >> << /JS 7 0 R >> << /JS (seen) >>] >>')
obj(2, r'(dir\\a.exe)')
obj(3, '<< /F 4 0 R >>')
stream(4, image, z(b'attached'))
stream(5, image, z(b'script'))
stream(6, image, z(b'pixels'))
obj(7, r'(\376\377\000c\000\
d)')
stream(8, '', b'visible')
obj(9, '<< /URI <6874 7470> >>')
stream(4, '', b'revised')");
    unpack(&file).assert_complete(&members(&[
        ("[strings]", "(dir\\a.exe)\n/URI (http)\n"),
        ("dir/a.exe", "attached"),
        ("dir/a.exe", "revised"),
        ("object 1.js", "ab"),
        ("object 5.js", "script"),
        ("object 7.js", "cd"),
    ]));
}

#[test]
fn attachment_with_an_image_filter_is_scanned_and_reported() {
    let unpacked = unpack(&pdf(r"
obj(1, '<< /F (a) /EF << /F 2 0 R >> >>')
stream(2, '/Filter [/Fl /JBIG2Decode]', z(b'encoded'))"));
    assert_eq!(unpacked.problems(), [Unsupported]);
    assert_eq!(unpacked.members, members(&[("a", "encoded")]));
}

#[test]
fn filters_and_predictors_agree_with_qpdf() {
    let file = pdf(r"
import random
random.seed(1)
data = bytes(random.choices(b'\0\1\2\3\4', k=25201))
def lzw(data, early):
    table, word, bits = {}, b'', f'{256:09b}'
    code = lambda word: word[0] if len(word) == 1 else table[word]
    width = lambda: (257 + len(table) + early).bit_length()
    for byte in data:
        longer = word + bytes([byte])
        if word and longer not in table:
            bits += f'{code(word):0{width()}b}'
            table[longer], longer = 258 + len(table), longer[-1:]
            if len(table) == 3800: bits, table = bits + f'{256:012b}', {}
        word = longer
    bits += f'{code(word):0{width()}b}{257:0{width()}b}'
    bits += '0' * (-len(bits) % 8)
    return int(bits, 2).to_bytes(len(bits) // 8, 'big')
stream(1, '/Filter [/AHx /ASCII85Decode /Fl#61teDecode]', base64.a85encode(z(data)).hex().encode() + b'7e3e>')
stream(2, '/Filter /A85', base64.a85encode(bytes(8) + data, wrapcol=60) + b'~>')
stream(3, '/Filter /RL', b'\x02abc\xfdx\x80')
stream(4, '/Filter /LZW', lzw(data, 1))
stream(5, '/Filter [/LZWDecode] /DecodeParms [<< /EarlyChange 0 >>]', lzw(data, 0))
for number, parameters in enumerate(['15 /Colors 3', '2 /Colors 3', '2 /BitsPerComponent 16', '2 /BitsPerComponent 2 /Colors 4'], 6):
    stream(number, f'/Filter /Fl /DecodeParms << /Columns 3 /Predictor {parameters} >>', z(data[:900]))
obj(10, '<< /Type /Catalog /Pages 11 0 R >>')
obj(11, '<< /Type /Pages /Count 1 /Kids [12 0 R] >>')
obj(12, '<< /Type /Page /Parent 11 0 R /MediaBox [0 0 9 9] /Resources << >> >>')
put('trailer << /Root 10 0 R /Size 13 >>')");
    let dir = tempfile::TempDir::new().unwrap();
    std::fs::write(dir.path().join("in.pdf"), &file).unwrap();
    let expected = (1..=9).map(|number| {
        let script = format!("qpdf --no-warn --warning-exit-0 in.pdf --show-object={number} --filtered-stream-data");
        (format!("object {number}"), sh(&dir, &script))
    });
    unpack(&file).assert_complete(&expected.collect());
}

#[test]
fn sloppy_streams_are_no_problem() {
    let file = pdf(r"
flate, packer = '/Filter /FlateDecode', zlib.compressobj()
stream(1, flate, z(b'text')[:-4] + b'oops')
stream(2, flate, packer.compress(b'text') + packer.flush(zlib.Z_SYNC_FLUSH))
stream(3, flate, z(b'text'), length=3)
stream(4, flate, z(b'text'), length=99999)
stream(5, '/Filter 21 0 R', z(b'\nendstream\n', 0), length='20 0 R')
stream(6, '/F /AHx', b'74657874')
stream(7, flate, b'')
stream(8, flate, b'\r\n')
stream(9, flate, z(b'x\x9c is not compressed'))
obj(20, 22)
obj(21, '/Fl')");
    let mut expected = [1, 2, 3, 4, 6].map(|number| (format!("object {number}"), b"text".to_vec())).to_vec();
    expected.insert(4, ("object 5".into(), b"\nendstream\n".to_vec()));
    expected.push(("object 9".into(), b"x\x9c is not compressed".to_vec()));
    unpack(&file).assert_complete(&expected);
}

#[test]
fn objects_inside_streams_are_found() {
    let file = pdf(r"
stream(1, '/Subtype /Image /Width 1 /Height 1', b'7 0 obj << /Filter /AHx /Length 2 >> stream\n61\nendstream endobj')");
    unpack(&file).assert_complete(&members(&[("object 7", "a")]));
}

#[test]
fn objects_of_a_stored_attachment_do_not_disturb_the_document() {
    let unpacked = unpack(&pdf(r"
obj(1, '<< /F (outer) /EF << /F 2 0 R >> >>')
stream(2, '/Filter /Fl', z(b'1 0 obj << /F (inner) /EF << /F 2 0 R >> /Contents 3 0 R >> endobj', 0))
stream(3, '/Subtype /Image /Width 1 /Height 1 /Filter /DCTDecode', b'pixels')
stream(4, '', b'5 0 obj << /Filter /Fl >> stream\n' + b'?' * 40)"));
    assert_eq!(unpacked.problems(), []);
    assert_eq!(unpacked.names(), ["outer"]);
}

#[test]
fn streams_that_cannot_be_read_are_reported_and_the_rest_is_scanned() {
    for fault in [
        r"stream(1, '/Filter /Fl', b'x\x9c' + b'\xff' * 40)",
        r"put('1 0.0 obj << /Filter /AHx >> stream\n61\nendstream\n')",
        r"stream(1, '/First 2 0 R', b'3 0 <61>')",
        r"stream(1, '/Filter 2 0 R', b'61'); obj(2, 'null'); stream(3, '', b'2 0 obj /AHx endobj')",
        r"stream(1, '/A stream /Filter /AHx', b'61')",
        r"stream(1, '/Filter 2 0 R', b'61'); obj(2, '/AHx'); obj(2, 'null')",
        r"stream(1, '/Filter 2 0 R', b'61'); obj(2, '2 0 R')",
    ] {
        let unpacked = unpack(&pdf(&format!("{fault}\nstream(9, '/Filter /Fl', z(b'last'))")));
        assert_eq!(unpacked.problems(), [Damaged], "{fault}");
        assert_eq!(unpacked.content("object 9"), b"last");
    }
}

#[test]
fn header_may_follow_other_data_but_a_mention_is_no_document() {
    let file = pdf("stream(1, '/Filter /Fl', z(b'text'))");
    unpack(&[&[b'x'; 1023], &file[..]].concat()).assert_complete(&members(&[("object 1", "text")]));
    for text in [
        "%PDF-1.4 is the first line of a document.\n",
        "if data.startswith('%PDF-'):\n    find('1 0 obj')\n",
        "let head = \"%PDF-1.4\\n1 0 obj\\n<< /Filter /Fl >>\\nstream\\n\";\nlet tail = \"%%EOF\";\n",
        "head = '''%PDF-1.4\n1 0 obj\n<< /Filter /FlateDecode >>\nstream\n'''\n",
    ] {
        assert!(try_unpack(text.as_bytes(), &Settings::default()).is_none(), "{text}");
    }
}

#[test]
fn unusual_headers_hide_no_object() {
    for header in ["%PDF-1.4\n1 0", "%PDF-1.4\n1 %5\n%\n+0 % 6\n", "%!PS-Adobe-3.0 PDF-1.4\n1 0", "x%PDF-1.4\n1 0"] {
        let file = format!("{header} obj << /JS <61> >> endobj trailer << /Root 1 0 R >>");
        unpack(file.as_bytes()).assert_complete(&members(&[("object 1.js", "a")]));
    }
    assert_eq!(unpack(b"%PDF-1.4\n1 0.0 obj << /Filter /AHx >> stream\n61\nendstream").problems(), [Damaged]);
}

#[test]
fn encryption_that_only_some_trailers_declare_is_reported() {
    let mut file = build("qpdf --empty --encrypt '' owner 128 --use-aes=y -- -");
    file.extend(b"trailer << /Root 1 0 R >>");
    assert_eq!(unpack(&file).problems(), [Damaged]);
}

#[test]
fn work_limit_is_reported_in_the_last_stream() {
    let (large, references) = ("x".repeat(256 << 10), "2 0 R ".repeat(30));
    let file = format!(
        "%PDF-1.4\n2 0 obj <{large}> endobj 3 0 obj /AHx endobj
        1 0 obj << /Filter [{references} 3 0 R] /Length 2 >> stream\n61\nendstream"
    );
    assert_eq!(unpack(file.as_bytes()).problems(), [Damaged]);
}

#[test]
fn bombs_reach_the_limit() {
    let file = pdf(r"
stream(1, '/Filter [/Fl /Fl]', z(z(bytes(4 << 20))))
stream(2, '/Filter [/Fl /RL]', z(b'\x81a' * 40000))
stream(3, '/Type /ObjStm /N 1 /First 4 /Filter /Fl', z(bytes(4 << 20)))
stream(4, '/Filter /Fl /DecodeParms << /Predictor 12 /Columns 99999999999999 >>', z(b'\0last'))");
    let unpacked = unpack_with(&file, Settings { max_member_bytes: 1 << 20, ..Settings::default() });
    assert_eq!(unpacked.problems(), [MemberSizeLimit]);
    assert_eq!(unpacked.members, members(&[("object 4", "last")]));
}

#[test]
fn cycles_and_overlaps_end() {
    let file = pdf(r"
obj(1, '<< /JS 2 0 R /EF 1 0 R /F 2 0 R >>')
obj(2, '2 0 R')
obj(3, '[' * 50000 + ']' * 50000)
stream(4, '/Filter /Fl', z(b'text'), length='2 0 R')");
    unpack(&file).assert_complete(&members(&[("object 4", "text")]));
    let overlapping = unpack(&pdf("put('1 0 obj <' * 1000)"));
    assert_eq!(overlapping.report.problems[0].detail, "overlapping objects");
}

#[test]
fn damage_causes_no_panic() {
    for options in ["--object-streams=generate", "--object-streams=generate --encrypt '' o 128 --use-aes=y --"] {
        let file =
            build(&format!("seq 99 > a; qpdf --static-id --static-aes-iv --empty --add-attachment a -- {options} -"));
        assert_survives_damage(&file);
    }
}
