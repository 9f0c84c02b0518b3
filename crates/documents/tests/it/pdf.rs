//! PDF files.

use crate::{fixture, hashes, label, md5, pack, read, refusal, sha256, values};

/// Draws an image that covers the page.
const SCAN: &str = "q 600 0 0 800 0 0 cm BI /W 1 /H 1 /BPC 8 /CS /G /F /AHx ID 80> EI Q";

/// Returns a file with one page for each content stream. `/F` is Courier, and `/Q` has glyphs without a meaning.
fn build(pages: &[String]) -> Vec<u8> {
    build_annotated(pages, "")
}

fn build_annotated(pages: &[String], annotations: &str) -> Vec<u8> {
    let fonts = "/F<</Type/Font/Subtype/Type1/BaseFont/Courier>>\
                 /Q<</Type/Font/Subtype/Type1/BaseFont/Courier/Encoding<</Differences[97/blob/blot]>>>>";
    let kids: Vec<_> = (0..pages.len()).map(|index| format!("{} 0 R", 3 + 2 * index)).collect();
    let mut objects = vec![
        "<</Type/Catalog/Pages 2 0 R>>".to_owned(),
        format!("<</Type/Pages/Kids[{}]/Count {}>>", kids.join(" "), pages.len()),
    ];
    for content in pages {
        let page = format!("/MediaBox[0 0 600 800]/Contents {} 0 R/Resources<</Font<<{fonts}>>>>", objects.len() + 2);
        objects.push(format!("<</Type/Page/Parent 2 0 R{page}/Annots[{annotations}]>>"));
        objects.push(format!("<</Length {}>>\nstream\n{content}\nendstream", content.len()));
    }
    let size = objects.len() + 1;
    let (mut file, mut table) = ("%PDF-1.4\n".to_owned(), format!("xref\n0 {size}\n0000000000 65535 f \n"));
    for (index, object) in objects.iter().enumerate() {
        table += &format!("{:010} 00000 n \n", file.len());
        file += &format!("{} 0 obj\n{object}\nendobj\n", index + 1);
    }
    let id = md5("document ID");
    format!("{file}{table}trailer\n<</Size {size}/Root 1 0 R/ID[<{id}><{id}>]>>\nstartxref\n{}\n%%EOF\n", file.len())
        .into()
}

/// Draws each text at its distance from the left and the top. A character is 6 units wide.
fn page(texts: &[(u32, u32, &str)]) -> String {
    texts.iter().map(|(x, y, text)| format!("BT /F 10 Tf {x} {} Td ({text}) Tj ET\n", 800 - y)).collect()
}

#[test]
fn printed_report_has_its_wrapped_hashes_with_their_labels() {
    let document = read("report.pdf", fixture("report.pdf"));
    assert_eq!(hashes(&document), ["a", "b", "c"].map(sha256));
    assert!(label(&document, &sha256("b")).contains("stealer"), "{document:?}");
    assert_eq!(values(&document)[0], "office-files.example");
    assert_eq!((document.title.as_deref(), document.reading.format.as_str()), (Some("Lantern Moth"), "PDF"));
    assert_eq!(document.reading.warnings, [""; 0]);
}

#[test]
fn hashes_are_joined_in_a_table_that_is_drawn_line_by_line() {
    let (a, b) = (sha256("a"), sha256("b"));
    let first = [(50, 100, &a[..24]), (250, 100, &b[..36]), (50, 112, &a[24..48]), (250, 112, &b[36..])];
    let document = read("a.pdf", build(&[page(&first) + &page(&[(50, 124, &a[48..])])]));
    assert_eq!((hashes(&document), document.reading.warnings), (vec![a, b], vec![]));
}

#[test]
fn hash_is_joined_across_pages() {
    let hash = sha256("a");
    let pages =
        [page(&[(50, 700, &hash[..40]), (300, 780, "Page 1")]), page(&[(300, 20, "Lantern"), (50, 100, &hash[40..])])];
    assert_eq!(hashes(&read("a.pdf", build(&pages))), [hash]);
}

#[test]
fn label_decides_between_two_md5s_and_one_sha256() {
    let hash = sha256("a");
    let (first, second) = hash.split_at(32);
    let below = |header| read("a.pdf", build(&[page(&[(50, 80, header), (50, 100, first), (50, 112, second)])]));
    assert_eq!(hashes(&below("SHA-256")), [hash.as_str()]);
    assert_eq!(hashes(&below("MD5")), [first, second]);
    let unlabelled = below("Samples");
    assert_eq!(hashes(&unlabelled), [first, second, hash.as_str()]);
    let warning = "page 1: lines that may be one wrapped value were read both separately and joined";
    assert_eq!(unlabelled.reading.warnings, [warning]);
}

#[test]
fn list_of_md5s_is_not_joined() {
    let list = ["a", "b", "c", "d"].map(md5);
    let lines: Vec<_> = list.iter().zip([100, 112, 124, 136]).map(|(hash, y)| (50, y, hash.as_str())).collect();
    let document = read("a.pdf", build(&[page(&lines)]));
    assert_eq!((hashes(&document), document.reading.warnings), (list.to_vec(), vec![]));
}

#[test]
fn wrapped_addresses_are_joined_and_listed_ones_are_not() {
    let lines = [
        (50, 100, "hxxps://cdn[.]example/assets/up"),
        (50, 112, "dates/2024"),
        (50, 140, "The loader calls lantern-"),
        (50, 152, "moth[.]example every hour."),
        (300, 200, "first-of-a-list[.]example"),
        (300, 212, "second[.]example"),
    ];
    let expected = [
        "https://cdn.example/assets/updates/2024",
        "lantern-moth.example",
        "first-of-a-list.example",
        "second.example",
    ];
    assert_eq!(values(&read("a.pdf", build(&[page(&lines)]))), expected);
}

#[test]
fn addresses_that_wrap_at_2_hyphens_are_joined() {
    let lines = [
        (50, 100, "cdn-update-service-"),
        (50, 112, "3[.]moth-lantern-"),
        (50, 124, "delivery[.]example"),
        (50, 160, "hxxps://moth[.]example/wp-"),
        (50, 172, "content/plugins/file-"),
        (50, 184, "manager/gate.php?id=7"),
    ];
    let document = read("a.pdf", build(&[page(&lines)]));
    let domain = "cdn-update-service-3.moth-lantern-delivery.example";
    assert_eq!(values(&document), [domain, "https://moth.example/wp-content/plugins/file-manager/gate.php?id=7"]);
    assert_eq!(document.reading.warnings, [""; 0]);
}

#[test]
fn rotated_kerned_and_outlined_text_is_read_once() {
    let hash = sha256("a");
    let (start, middle, end) = (&hash[..20], &hash[20..40], &hash[40..]);
    let content = format!(
        "BT /F 10 Tf 2 Tr 0 1 -1 0 100 100 Tm [({start:.10}) -40 ({})] TJ ({middle}) Tj ({end}) Tj ET",
        &start[10..]
    );
    let document = read("a.pdf", build(&[content]));
    assert_eq!(hashes(&document), [hash]);
}

#[test]
fn pages_that_are_not_text_are_named() {
    let unknown = "BT /Q 10 Tf 50 700 Td (abab) Tj ET".to_owned();
    let document =
        read("a.pdf", build(&[page(&[(50, 100, &md5("a"))]), SCAN.into(), unknown, SCAN.into(), String::new()]));
    assert_eq!(hashes(&document), [md5("a")]);
    let expected = [
        "pages 2, 4: there is little or no text, and pictures are not read",
        "page 3: some text was not read, because its font does not identify its characters",
    ];
    assert_eq!(document.reading.warnings, expected);
}

#[test]
fn scanned_encrypted_damaged_and_long_files_are_refused() {
    assert!(refusal("a.pdf", build(&[SCAN.into()])).starts_with("it has no text"));
    let report = fixture("report.pdf");
    let encrypt = |password| pack(&format!("qpdf --encrypt '{password}' owner 256 -- a.pdf -"), &[("a.pdf", &report)]);
    assert!(refusal("a.pdf", encrypt("secret")).starts_with("it is encrypted"));
    assert_eq!(hashes(&read("a.pdf", encrypt(""))).len(), 3, "a file that only restricts copying opens for everyone");
    assert!(refusal("a.pdf", &report[..300]).starts_with("it is damaged"));
    assert_eq!(refusal("a.pdf", build(&vec![String::new(); 2001])), "it has more than 2000 pages; split it");
}

#[test]
fn attachments_are_read() {
    let files =
        [("a.pdf", &build(&[page(&[(50, 100, "See the attachment.")])])[..]), ("iocs.xls", &fixture("iocs.xls")[..])];
    assert_eq!(hashes(&read("a.pdf", pack("qpdf a.pdf --add-attachment iocs.xls -- -", &files))), [sha256("a")]);
}

#[test]
fn running_footer_names_the_publisher() {
    let page = |body| page(&[(50, 20, "About evil[.]example"), (50, 100, body), (50, 780, "www.vendor.example")]);
    let document = read("a.pdf", build(&[page("other.example"), page("other.example")]));
    assert_eq!(document.publisher_domains, ["vendor.example"]);
}

#[test]
fn rule_that_quotes_the_signature_is_not_a_pdf_file() {
    assert!(!documents::is_container("a.yar", br#"rule pdf { strings: $a = "%PDF-" condition: $a }"#));
}

#[test]
fn notes_and_text_boxes_are_read() {
    let utf16 = md5("b").bytes().map(|byte| format!("{byte:04x}")).collect::<Vec<_>>().concat();
    let annotations = format!(
        "<</Subtype/Text/Rect[0 0 9 9]/Contents({} \\223le.example)>>\
         <</Subtype/FreeText/Rect[0 0 9 9]/Contents<feff{utf16}>>>",
        md5("a")
    );
    let document = read("a.pdf", build_annotated(&[page(&[(50, 100, "See the notes.")])], &annotations));
    assert_eq!(values(&document), [md5("a").as_str(), "file.example", md5("b").as_str()]);
}

#[test]
fn rule_is_read_without_footers_and_false_spaces() {
    let kerned = "BT /F 10 Tf 50 600 Td [($s) -330 (_) -290 (1 = \"A) -330 (_) -600 (B\")] TJ ET\n";
    let pages = [
        page(&[(50, 20, "Lantern"), (50, 100, "rule moth { strings:")]) + kerned + &page(&[(300, 780, "Page 1 of 2")]),
        page(&[(50, 20, "Lantern"), (50, 100, "condition: all of them }"), (300, 780, "Page 2 of 2")]),
    ];
    let expected = "rule moth { strings:\n$s_1 = \"A_ B\"\ncondition: all of them }";
    assert_eq!(values(&read("a.pdf", build(&pages))), [expected]);
}
