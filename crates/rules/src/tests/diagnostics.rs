use super::source;
use crate::{LoadedSource, Problem, Severity, render, syntax_problems};

fn problem(text: &str, what: &str) -> Problem {
    let source = LoadedSource::from_source(&source("bad/rule", text));
    let at = text.find(what).unwrap();
    Problem::at(&source, Severity::Error, "undefined identifier", at..at + what.len()).with_label("not found")
}

#[test]
fn renders_source_line_with_annotation() {
    let problem =
        problem("rule a {\n\tcondition: é and nope\n}\n", "nope").with_hint(Some("name a rule above".to_owned()));
    assert_eq!((problem.line, problem.column, problem.length), (2, 19, 4));
    let expected = "\
error: undefined identifier
 --> bad/rule.yar:2:19
  |
2 |     condition: é and nope
  |                      ^^^^ not found
  |
  = help: name a rule above
";
    assert_eq!(render(std::slice::from_ref(&problem), false), expected);
    assert!(render(&[problem], true).contains('\u{1b}'), "expected ANSI color codes");
}

#[test]
fn long_lines_are_clipped_around_the_column() {
    let text = format!("rule a {{ condition: {} nope {} }}", "true or ".repeat(5000), "and true".repeat(5000));
    let problem = problem(&text, "nope");
    let rendered = render(std::slice::from_ref(&problem), false);
    assert!(rendered.len() < 600 && rendered.contains(" nope "), "{rendered}");
    assert!(rendered.contains(&format!("bad/rule.yar:1:{}", problem.column)), "{rendered}");
    let lines: Vec<_> = rendered.lines().collect();
    let mark = lines.iter().position(|line| line.contains('^')).unwrap();
    assert_eq!(lines[mark].find('^'), lines[mark - 1].find("nope"), "{rendered}");
}

#[test]
fn renders_end_of_file_and_multiline_spans() {
    let source = LoadedSource::from_source(&source("n", "rule a {\ncondition"));
    let end = Problem::at(&source, Severity::Warning, "stops", source.text.len()..source.text.len());
    assert_eq!((end.line, end.column, end.length), (2, 10, 1));
    let long = Problem::at(&source, Severity::Error, "all", 0..source.text.len());
    assert_eq!((long.line, long.column, long.length), (1, 1, 8));
    let rendered = render(&[end, long], false);
    assert!(rendered.contains("warning: stops") && rendered.contains("error: all"), "{rendered}");
}

#[test]
fn syntax_problems_have_exact_spans() {
    let text = "rule a { condition: any of (a*) and ) }";
    let problems = syntax_problems(text);
    assert_eq!(problems[0].span.start, text.rfind(')').unwrap(), "{problems:?}");
    assert!(syntax_problems("rule a { condition: true } rule b { condition: any of (a*, a) }").is_empty());
}
