use super::source;
use crate::{DefinedValue, Definition, DefinitionError, substitute_variables};

fn value(text: &str) -> DefinedValue {
    Definition::new("x", text).unwrap().value().clone()
}

#[test]
fn infers_value_types_like_yara() {
    for text in ["5", "-5", "007", "9223372036854775807"] {
        assert_eq!(value(text), DefinedValue::Integer(text.parse().unwrap()));
    }
    for text in ["0.5", "-1.25", "3."] {
        assert_eq!(value(text), DefinedValue::Float(text.parse().unwrap()));
    }
    assert_eq!((value("true"), value("false")), (DefinedValue::Boolean(true), DefinedValue::Boolean(false)));
    for text in ["", "-", ".5", "1.2.3", "1e3", "0x10", "TRUE", "a=b", " 5"] {
        assert_eq!(value(text), DefinedValue::Text(text.to_owned()));
    }
}

#[test]
fn definition_round_trips_through_display() {
    for text in ["x=5", "x=-5", "x=2.0", "x=-0.25", "x=true", "x=", "x=a \"b\"=c"] {
        assert_eq!(text.parse::<Definition>().unwrap().to_string(), text);
    }
}

#[test]
fn rejects_invalid_definitions() {
    let parse_error = |text: &str| text.parse::<Definition>().unwrap_err();
    assert_eq!(parse_error("x"), DefinitionError::NoValue);
    for name in ["", "1x", "a-b", "ä", &"x".repeat(129)] {
        assert_eq!(parse_error(&format!("{name}=1")), DefinitionError::Name { name: name.to_owned() });
    }
    assert_eq!(parse_error("filesize=1"), DefinitionError::Keyword { name: "filesize".to_owned() });
    assert_eq!(parse_error("x=9223372036854775808"), DefinitionError::Number { name: "x".to_owned() });
    assert_eq!(parse_error("x=a\0b"), DefinitionError::Text { name: "x".to_owned() });
    assert_eq!(parse_error(&format!("x={}", "a".repeat(3000))), DefinitionError::Text { name: "x".to_owned() });
}

#[test]
fn substitutes_only_used_variables() {
    let definitions = ["mode=a \"b\"\\\n", "low=-5", "half=2.0", "on=true", "spare=1"].map(|it| it.parse().unwrap());
    let plain = source("b", "rule b { meta: low = 1 condition: filesize > 0 }");
    let mut sources = [source("a", "rule a { condition: on and low < half and mode == \"\" }"), plain.clone()];
    assert_eq!(substitute_variables(&mut sources, &definitions), ["spare"]);
    assert_eq!(sources[0].text, r#"rule a { condition: 1 and (-5) < 2.0 and "a \"b\"\\\x0a" == "" }"#);
    assert_eq!(sources[1], plain);
}
