use testkit::Rng;

use super::*;

/// Statements that cover every form that `parse_common` handles, with a space between all tokens.
const COMMON: &[&str] = &[
    r#"import "pe""#,
    r#"private global rule a : x y { meta : s = "é\"" n = - 5 t = true condition : true and not defined false }"#,
    r#"global private rule a { strings : $a = "x" wide ascii nocase $ = /a\/b/is fullword private condition : $a }"#,
    r#"rule a { strings : $a = "x" xor $b = "x" xor ( 1 - 0x10 ) $c = "x" base64 ( "y" ) base64wide condition : all of them }"#,
    "rule a { strings : $a = { 4D ?a ~00 [ 2 ] [ 1 - ] ( 01 [ - ] 02 | ( 03 | 04 ) ) [ - 3 ] ff } condition : $a at 0 }",
    "rule a { strings : $a = { 4D5A /* } */ 00 // }\n } condition : #a in ( 0 .. 9 ) > 1 or @a [ 1 ] != !a or $a in ( 1 .. #a ) }",
    "rule a { condition : 2 of ( $a * , $b ) in ( 0 .. filesize - 1KB ) or 50 % of them at entrypoint or none of ( b , c ) }",
    "rule a { condition : for any of ( $a * ) : ( $ at 0 ) and for 2 k , v in pe . x : ( k == v ) }",
    "rule a { condition : for all i in ( 1 .. 2 ) : ( for any j in ( 1 , i ) : ( uint8 ( i + j ) & 0xFF == ~ 1 << 2 ) ) }",
    r#"rule a { condition : ( pe . f ( ) or pe . s [ 0 ] . n icontains "x" ) and ( 1.5 * - 2 \ 3 ) % 4 >= m . f ( a , 1 < 2 ) }"#,
];

/// Tokens that `parse_common` must reject or read exactly as `yara-x-parser` does.
#[rustfmt::skip]
const UNUSUAL: &[&str] = &[
    "with", "include", "1_0", "0o7", "0x", "0x1KB", "1.", "1._", "1.5KB", "1e3", "\"\"\"", "\"\\xff\"", "/x/wide", "/*", "//",
    "\u{a0}", "\u{c}", "é", "b*", "=", "~", "0x10", "?", "\\", "\"", "/",
];

#[test]
fn common_forms_do_not_need_the_general_parser() {
    for statement in COMMON {
        assert!(parse_common(statement).is_some(), "{statement}");
        assert_eq!(parse_common(statement), general::parse(statement));
    }
}

#[test]
fn both_parsers_agree_on_mutated_statements() {
    let vocabulary: Vec<&str> = COMMON.iter().flat_map(|it| it.split(' ')).chain(UNUSUAL.iter().copied()).collect();
    let mut rng = Rng::new(30);
    let mut accepted = 0;
    let cases = testkit::budget(20_000, 200_000);
    for _ in 0..cases {
        let mut tokens: Vec<&str> = rng.pick(COMMON).split(' ').collect();
        for _ in 0..=rng.index(2) {
            let at = rng.index(tokens.len());
            let (removed, added) = (rng.index(3).min(tokens.len() - at - 1), rng.index(3));
            let from = rng.index(vocabulary.len() - added);
            tokens.splice(at..at + removed, vocabulary[from..from + added].iter().copied());
        }
        let text: String = tokens.iter().flat_map(|token| [*token, if rng.one_in(12) { "" } else { " " }]).collect();
        if let Some(item) = parse_common(&text) {
            accepted += 1;
            assert_eq!(Some(item), general::parse(&text), "{text}");
        }
    }
    assert!(accepted > cases / 40, "only {accepted} statements were compared");
}

#[test]
fn deep_nesting_is_left_to_the_general_parser() {
    let nested =
        |open: &str, depth| format!("rule a {{ condition: {}a and b{} }}", open.repeat(depth), ")".repeat(depth));
    for statement in
        [nested("(", 100), nested("(", 1_000_000), format!("rule a {{ condition: {}1 }}", "-".repeat(1_000_000))]
    {
        assert_eq!(parse_common(&statement), None);
    }
    assert!(parse(&nested("(", 100)).is_some());
    // Each level doubles the backtracking.
    let doubling = format!("rule a {{ condition: {}a{} }}", "(f(".repeat(30), ") and a)".repeat(30));
    assert_eq!(parse_common(&doubling), None);
}

#[test]
fn deeply_nested_calls_do_not_reach_the_general_parser() {
    let nested = |open: &str, close: &str, depth| {
        format!("rule a {{ condition: {}0{} }}", open.repeat(depth), close.repeat(depth))
    };
    for statement in [nested("f(", ")", 8), nested("f(", "", 8), nested("(f(", ") and a)", 8), nested("f(", "", 150)] {
        assert_eq!(general::parse(&statement), None, "{statement}");
        assert_eq!(syntax_problems(&statement), [], "{statement}");
    }
    assert!(general::parse(&nested("f(", ")", 6)).is_some());
    assert!(general::parse(&nested("not (a or (", "))", 50)).is_some());
    assert!(parse(&nested("f(", ")", 8)).is_some(), "the fast parser does not backtrack over calls");
    // An unclosed call does not count against later rules.
    assert!(syntax_problems(&nested("f(", "", 1).repeat(20)).len() >= 20);
}

#[test]
fn statements_end_at_their_own_brace() {
    let statements =
        ["import \"pe\"", "rule a { strings: $a = { 00 } $b = /}/ $c = \"\\\"}\" /* } */ condition: true }"];
    let text = format!("// {{\n{} /* \u{c} */\r\n{} // end", statements[0], statements[1]);
    let found: Vec<_> = statement_ranges(&text).unwrap().into_iter().map(|range| &text[range]).collect();
    assert_eq!(found, statements);
}

#[test]
fn sources_with_invalid_text_between_statements_have_no_statements() {
    for between in ["include \"a\"", "}", "x", "\u{c}", "// \0\n", "/* open"] {
        assert_eq!(
            statement_ranges(&format!("rule a {{ condition: true }} {between} import \"pe\"")),
            None,
            "{between:?}"
        );
    }
}
