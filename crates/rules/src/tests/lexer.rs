//! Tests that skipping through a text agrees with reading each lexeme.

use testkit::Rng;

use crate::lexer::{Lexer, field_names, occurrences, unclosed};

#[test]
fn skipping_lines_finds_the_same_words_as_lexing() {
    let mut rng = Rng::new(1);
    for _ in 0..2000 {
        let mut text = String::new();
        for _ in 0..rng.index(60) {
            let longest = rng.pick(&[1, 1, 1, 100, 2100]);
            text += &rng.pick(&["- ", "-\n"]).repeat(rng.index(longest));
            text += rng.pick(&["\n", "\n", " rule ", "\"", "\"\"\"", "/", "//", "/*", "*/", "*/", "\\"]);
        }
        let mut lexer = Lexer::new(&text);
        let words: Vec<_> = lexer.by_ref().map(|it| it.range).filter(|it| &text[it.clone()] == "rule").collect();
        assert_eq!(Vec::from_iter(occurrences(&text, "rule").map(|(range, _)| range)), words, "{text:?}");
        assert_eq!(unclosed(&text).is_none(), lexer.is_closed(), "{text:?}");
    }
}

#[test]
fn field_names_follow_dots_outside_strings_and_comments() {
    let text = "pe.a[0].b == \"x.no\" and pe . /* y.no */ c > 1.5 // z.no\n and pe.\nd matches /.no/";
    assert_eq!(Vec::from_iter(field_names(text)), ["a", "b", "c", "d"]);
}
