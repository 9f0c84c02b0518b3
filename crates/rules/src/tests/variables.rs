use crate::replace_variables;

/// Returns the condition with each use of the variable `x` replaced by `V`.
fn replaced(condition: &str) -> String {
    let text = format!("rule r {{ meta: x = \"x\" strings: $x = \"x\" condition: {condition} }}");
    let replaced = replace_variables(&text, &[("x", "V")]).map_or(text, |replaced| replaced.text);
    let inside = replaced.strip_prefix("rule r { meta: x = \"x\" strings: $x = \"x\" condition: ").unwrap();
    inside.strip_suffix(" }").unwrap().to_owned()
}

#[test]
fn replaces_only_variable_uses() {
    for (condition, expected) in [
        ("x", "V"),
        ("any of (x*, y, x *) and (x * 2) == x*x", "any of (x*, y, x *) and (V * 2) == V*V"),
        ("x == \"x\" and $x and #x > 0 and xx", "V == \"x\" and $x and #x > 0 and xx"),
        ("pe.x == x and pe.x.y", "pe.x == V and pe.x.y"),
        ("/* x */ x // x\n", "/* x */ V // x\n"),
        ("$x in (0..x) or $x in (x..9)", "$x in (0..V) or $x in (V..9)"),
        ("x of them and for x of them : ( $ )", "V of them and for V of them : ( $ )"),
        ("filename matches /x/ and f(x, x)", "filename matches /x/ and f(V, V)"),
    ] {
        assert_eq!(replaced(condition), expected);
    }
}

#[test]
fn loop_variable_shadows_external_variable() {
    for (condition, expected) in [
        ("for any x in (1..3) : ( x == 2 ) and x", "for any x in (1..3) : ( x == 2 ) and V"),
        ("for x i in (1..x) : ( i == x )", "for V i in (1..V) : ( i == V )"),
        ("for all k, x in pe.d : ( x == (k) ) or x", "for all k, x in pe.d : ( x == (k) ) or V"),
        (
            "for any i in (1..3) : ( for any x in (1..i) : ( x == i ) or x ) or x",
            "for any i in (1..3) : ( for any x in (1..i) : ( x == i ) or V ) or V",
        ),
        ("for #x in (0..x) i in (1..2) : ( i == x )", "for #x in (0..V) i in (1..2) : ( i == V )"),
        ("for (x + 1) x in (1..2) : ( x == 1 )", "for (V + 1) x in (1..2) : ( x == 1 )"),
    ] {
        assert_eq!(replaced(condition), expected);
    }
}

#[test]
fn unclosed_loop_does_not_affect_later_rules() {
    let text = "rule a { condition: for any x in (1 : ( x }\nrule b { condition: x }\nrule x { condition: y }";
    let replaced = replace_variables(text, &[("x", "1"), ("y", "2"), ("z", "3")]).unwrap();
    assert!(replaced.text.ends_with("rule b { condition: 1 }\nrule x { condition: 2 }"), "{}", replaced.text);
    assert_eq!(replaced.names.into_iter().collect::<Vec<_>>(), ["x", "y"]);
    assert_eq!(replace_variables(text, &[("rule", "1"), ("z", "3")]), None);
}
