//! Workbooks and text documents.

use crate::{fixture, hashes, label, md5, pack, read, refusal, sha256, values, zip};

const TYPES: (&str, &[u8]) = ("[Content_Types].xml", b"<Types/>");

#[test]
fn every_sheet_of_a_workbook_is_read() {
    let document = read("iocs.xlsx", fixture("iocs.xlsx"));
    assert_eq!(values(&document), [&sha256("a"), &sha256("b"), &sha256("c"), "203.0.113.7"]);
    assert_eq!((label(&document, &sha256("b")), document.reading.indicators[1].line), ("stealer", 4));
    assert_eq!(document.reading.format, "XLSX");
    assert_eq!(hashes(&read("iocs.xls", fixture("iocs.xls"))), [sha256("a")]);
}

#[test]
fn shared_strings_are_read_and_a_broken_sheet_is_named() {
    let hash = sha256("a");
    let strings = format!("<sst><si><r><t>{}</t></r><r><t>{}</t></r></si></sst>", &hash[..9], &hash[9..]);
    let sheet = r#"<worksheet><sheetData><row r="1"><c r="A1" t="s"><v>0</v></c></row></sheetData></worksheet>"#;
    let files = [
        ("a.xlsx", &fixture("iocs.xlsx")[..]),
        ("xl/sharedStrings.xml", strings.as_bytes()),
        ("xl/worksheets/sheet1.xml", sheet.as_bytes()),
        ("xl/worksheets/sheet2.xml", &sheet.as_bytes()[..40]),
    ];
    let document = read("a.xlsx", pack("zip -qrD a.xlsx xl && cat a.xlsx", &files));
    assert_eq!(hashes(&document), [hash]);
    assert!(document.reading.warnings[0].starts_with("sheet Network: not read"), "{document:?}");
}

#[test]
fn word_document_has_its_runs_joined() {
    let (a, b) = (sha256("a"), md5("b"));
    let cell = |text: &str| format!("<w:tc><w:p><w:r><w:t>{text}</w:t></w:r></w:p></w:tc>");
    let body = format!(
        "<w:document><w:p><w:r><w:t>{}</w:t></w:r><w:r><w:instrText>HYPERLINK link.example</w:instrText></w:r>\
         <w:r><w:t>{}</w:t></w:r></w:p><w:tbl><w:tr>{}{}</w:tr><w:tr>{}{}</w:tr></w:tbl></w:document>",
        &a[..32],
        &a[32..],
        cell("MD5"),
        cell("Description"),
        cell(&b),
        cell("Drop &amp; run"),
    );
    let note = "<w:footnotes><w:p><w:t>203.0.113.7</w:t></w:p></w:footnotes>";
    let document =
        read("a.docx", zip(&[TYPES, ("word/document.xml", body.as_bytes()), ("word/footnotes.xml", note.as_bytes())]));
    assert_eq!(values(&document), [&a, &b, "203.0.113.7"]);
    assert_eq!((label(&document, &b), document.reading.format.as_str()), ("Drop & run", "DOCX"));
}

#[test]
fn inserted_parts_of_a_word_document_are_read_or_reported() {
    let chunk = |target: &str| format!("<Relationship Type='http://example.com/aFChunk' Target='{target}'/>");
    let relationships = ["/word/One.dat", "../two.docx", "three.rtf", "four.txt"].map(chunk).concat();
    let (text, body) = (md5("a"), format!("<w:p><w:t>{}</w:t></w:p>", md5("b")));
    let inner = zip(&[TYPES, ("word/document.xml", body.as_bytes())]);
    let files = [
        TYPES,
        ("word/document.xml", &b"<w:document/>"[..]),
        ("word/_rels/document.xml.rels", relationships.as_bytes()),
        ("word/One.dat", text.as_bytes()),
        ("two.docx", inner.as_slice()),
        ("word/three.rtf", &br"{\rtf1\ansi text}"[..]),
    ];
    let document = read("a.docx", zip(&files));
    assert_eq!(hashes(&document), ["b", "a"].map(md5));
    let [rtf, missing] = &document.reading.warnings[..] else { panic!("{document:?}") };
    assert!(rtf.starts_with("word/three.rtf: not read, because"), "{rtf}");
    assert_eq!(missing, "four.txt: not read, because it is not in the file");
}

#[test]
fn comments_and_diagrams_of_slides_are_read() {
    let comments = ["a", "b"].map(|it| format!("<p:cm><p:text>{}</p:text></p:cm>", md5(it))).concat();
    let diagram = format!("<a:p><a:t>{}</a:t></a:p>", md5("c"));
    let files = [TYPES, ("ppt/comments/1.xml", comments.as_bytes()), ("ppt/diagrams/data1.xml", diagram.as_bytes())];
    assert_eq!(hashes(&read("a.pptx", zip(&files))), ["a", "b", "c"].map(md5));
}

#[test]
fn open_document_text_is_read() {
    let content = format!("<office:text><text:h>Files</text:h><text:p>a<text:s/>{}</text:p></office:text>", md5("a"));
    let files = [("mimetype", &b"application/vnd.oasis.opendocument.text"[..]), ("content.xml", content.as_bytes())];
    assert_eq!(hashes(&read("a.odt", zip(&files))), [md5("a")]);
}

#[test]
fn documents_without_readable_text_are_refused() {
    let pictures = zip(&[TYPES, ("word/document.xml", b"<w:document><w:p><w:drawing/></w:p></w:document>")]);
    assert!(refusal("a.docx", pictures).starts_with("it has no text"));
    let legacy = pack("gsf createole out WordDocument >&2 && cat out", &[("WordDocument", &[0; 32])]);
    assert!(refusal("a.doc", legacy).ends_with("save it as DOCX or PDF"));
}

#[test]
fn distant_cell_is_read_without_the_cells_before_it() {
    let row = |column: &str, row: u32| {
        format!(r#"<row r="{row}"><c r="{column}{row}" t="inlineStr"><is><t>{}</t></is></c></row>"#, md5(column))
    };
    let sheet = format!("<worksheet><sheetData>{}{}</sheetData></worksheet>", row("A", 1), row("XFD", 500_000));
    let files = [("a.xlsx", &fixture("iocs.xlsx")[..]), ("xl/worksheets/sheet1.xml", sheet.as_bytes())];
    let document = read("a.xlsx", pack("zip -qrD a.xlsx xl && cat a.xlsx", &files));
    assert_eq!(hashes(&document)[..2], ["A", "XFD"].map(md5));
    assert_eq!(document.reading.indicators[1].line, 500_000);
}

#[test]
fn distant_cell_of_an_open_document_is_read() {
    let cell = |text: &str| format!("<table:table-cell><text:p>{text}</text:p></table:table-cell>");
    let content = format!(
        "<table:table table:name='S'><table:table-row>{}</table:table-row><table:table-row>{}</table:table-row>\
         <table:table-row table:number-rows-repeated='49997'/>\
         <table:table-row><table:table-cell table:number-columns-repeated='16383'/>{}</table:table-row></table:table>",
        cell("MD5") + &cell("Description"),
        cell(&md5("a")) + &cell("Drop &amp;<text:s/><text:span>run</text:span>"),
        cell(&md5("b")),
    );
    let kind = b"application/vnd.oasis.opendocument.spreadsheet";
    let file = |content: &str| zip(&[("mimetype", &kind[..]), ("content.xml", content.as_bytes())]);
    let document = read("a.ods", file(&content));
    assert_eq!(hashes(&document), ["a", "b"].map(md5));
    assert_eq!((label(&document, &md5("a")), document.reading.indicators[1].line), ("Drop & run", 50_000));
    assert!(refusal("a.ods", file(content.trim_end_matches("</table:table>"))).starts_with("it is damaged"));
}
