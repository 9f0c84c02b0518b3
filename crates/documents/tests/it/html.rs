//! Web pages.

use indicators::{IndicatorKind, IndicatorRole};

use crate::{hashes, label, md5, read, refusal, sha256, values};

#[test]
fn only_visible_text_is_read() {
    let (hash, other, noise) = (sha256("a"), md5("b"), md5("noise"));
    let (start, middle, end) = (&hash[..32], &hash[32..48], &hash[48..]);
    let page = format!(
        r#"<!DOCTYPE html><html><head><title>Lantern &amp; Moth</title>
        <link rel=canonical href="https://www.vendor.example/blog"><meta property="og:site_name" content="Vendor">
        <script src="app.js"/><script>if (a<b) id = "{noise}"</script><style>.x{noise} {{}}</style></head>
        <nav><a href="/">shop.example</a></nav><!-- {noise} -->
        <p>It calls <a href="https://link.example/{noise}">cdn&#91;.&#93;example</a><sup>1</sup>.
        <p>{start}<wbr><b>{middle}</b>{end}<p><span>Hash</span><span>{other}</span><footer>203.0.113.7"#
    );
    let document = read("download", page);
    assert_eq!(values(&document), ["cdn.example", &hash, &other, "203.0.113.7"]);
    assert_eq!((document.title.as_deref(), document.author.as_deref()), (Some("Lantern & Moth"), Some("Vendor")));
    assert_eq!(document.publisher_domains, ["vendor.example"]);
}

#[test]
fn table_in_a_layout_table_keeps_its_columns() {
    let [a, b, c] = ["a", "b", "c"].map(sha256);
    let page = format!(
        "<table><tr><td>203.0.113.7<table><tr><th>Description<th>SHA-256<th>Verdict\
         <tr><td rowspan=2>loader<td>{}<br>{}<td>malicious<tr><td>{b}<td>malicious<tr><td>updater<td>{c}<td>benign\
         </table></td></tr><tr><td>203.0.113.8</td></tr></table>",
        &a[..32],
        &a[32..]
    );
    let document = read("a.html", page);
    assert_eq!(values(&document), ["203.0.113.7", &a, &b, &c, "203.0.113.8"]);
    assert_eq!(hashes(&document), [a, b.clone()]);
    assert!(label(&document, &b).contains("loader"), "{document:?}");
    assert_eq!(document.reading.indicators[3].role, IndicatorRole::Allowed);
}

#[test]
fn hash_that_is_broken_in_a_cell_is_joined_but_a_pair_of_md5s_is_not() {
    let [a, b, c] = ["a", "b", "c"].map(sha256);
    let row = |name: &str, (start, end): (&str, &str)| format!("<tr><td>{name}<td>{start}<br>{end}");
    let rows = [row("Loader", a.split_at(40)), row("SHA256", b.split_at(32)), row("Stealers", c.split_at(32))];
    assert_eq!(hashes(&read("a.html", format!("<table>{}", rows.concat()))), [a.as_str(), &b, &c[..32], &c[32..]]);
}

#[test]
fn rule_in_a_code_block_keeps_its_white_space() {
    let rule = "rule moth {\n  strings: // two spaces\n    $a = \"a  b\"\n  condition:\n    $a and filesize < 9\n}";
    let page = format!("<html><pre><b>{}</b></pre>", rule.replace('<', "&lt;").replace("strings", "<i>strings</i>"));
    let found = read("a.html", page).reading.indicators;
    assert_eq!((found[0].kind, found[0].value.trim()), (IndicatorKind::YaraRule, rule));
}

#[test]
fn page_may_have_any_encoding() {
    let page = "<html><meta charset=windows-1251><title>Моль</title><p>203.0.113.7";
    let utf16: Vec<_> = format!("\u{feff}{page}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [utf16, encoding_rs::WINDOWS_1251.encode(page).0.into_owned(), format!("\u{feff}{page}").into()] {
        let document = read("a", bytes);
        assert_eq!((document.title.as_deref(), values(&document)), (Some("Моль"), vec!["203.0.113.7"]));
    }
}

#[test]
fn xml_that_quotes_html_is_not_a_web_page() {
    let xml = format!("<?xml version='1.0'?>\n<iocs><![CDATA[<html><p>Moth]]>\n<file md5=\"{}\"/></iocs>", md5("a"));
    assert_eq!(hashes(&read("-", xml)), [md5("a")]);
    let xhtml = "<?xml version='1.0'?><!DOCTYPE html><html><p>203.0.113.7</p></html>";
    assert_eq!(read("-", xhtml).reading.format, "HTML");
}

#[test]
fn page_that_needs_scripts_is_refused() {
    let page = "<html><div id=app></div><noscript>Enable scripts</noscript><script>start()</script>";
    assert!(refusal("a.html", page).starts_with("it has no text, and scripts are not run"));
}
