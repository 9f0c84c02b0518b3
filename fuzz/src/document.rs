//! Fuzzes the conversion of web pages and of positioned glyphs to text. It must not panic or lose a character.
//!
//! The modules are included by path, because instrumenting the crate's PDF and spreadsheet libraries takes minutes.

use crate::{
    html,
    layout::{self, Fragments, Glyph},
};

const WORDS: [&str; 12] = [
    "0123456789abcdef",
    "01234567",
    "a",
    " ",
    "SHA-256",
    "MD5",
    "é",
    "hxxps://a[.]example/",
    "a-",
    "b.example",
    "",
    "x y",
];

pub(crate) fn check(data: &[u8]) {
    html::parse(&html::decode(data));
    html::parse(&format!("<table><tr><td rowspan=3>a{}", String::from_utf8_lossy(data)));

    let (mut fragments, mut page, mut drawn) = (Vec::new(), Fragments::new(0), 0);
    let (mut number, mut x, mut y) = (0, 0.0, 0.0);
    for &[word, step] in data.as_chunks::<2>().0 {
        match step % 8 {
            0 => (x, y) = (0.0, y + f64::from(step) / 8.0),
            1 => (x, y) = (f64::from(step), y - 12.0),
            2 => {
                number += 1;
                fragments.extend(std::mem::replace(&mut page, Fragments::new(number)).finish());
            }
            _ => {}
        }
        let text = WORDS[usize::from(word) % WORDS.len()];
        let advance = 6.0 * text.len() as f64;
        page.add(&Glyph { text, x, y, advance, size: if step == 255 { 0.0 } else { 10.0 }, angle: 0.0 });
        x += advance;
        drawn += visible(text);
    }
    fragments.extend(page.finish());
    let text = layout::arrange(fragments);
    assert!(visible(&text.lines) == drawn || (visible(&text.lines) > drawn && !text.doubtful_pages.is_empty()));
}

fn visible(text: &str) -> usize {
    text.chars().filter(|character| !character.is_whitespace()).count()
}
