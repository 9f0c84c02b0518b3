//! Parses dot commands such as `.tables`. They work the same in the shell, on standard input and as an argument.

use anyhow::Result;
use sql::lexer::skip_blank;

use crate::report::UsageError;

pub(super) const HELP: [&str; 5] = [
    "SELECT ...;      runs a query; a semicolon ends it",
    ".tables          lists tables and columns",
    ".schema [TABLE]  shows tables as CREATE TABLE, with the types of their columns",
    ".help            shows this list",
    ".quit, .exit     exits the shell, like Ctrl-D",
];

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Command<'a> {
    Query,
    Tables,
    /// Shows the schema of one table, or of all tables.
    Schema(Option<&'a str>),
    Help,
    Quit,
}

impl<'a> Command<'a> {
    pub(super) fn parse(text: &'a str) -> Result<Self> {
        let text = skip_blank(text).trim_end().trim_end_matches(';');
        if !text.starts_with('.') {
            return Ok(Self::Query);
        }
        let words: Vec<&str> = text.split_whitespace().collect();
        match words[..] {
            [".tables"] => Ok(Self::Tables),
            [".schema"] => Ok(Self::Schema(None)),
            [".schema", table] => Ok(Self::Schema(Some(table))),
            [".help"] => Ok(Self::Help),
            [".quit" | ".exit"] => Ok(Self::Quit),
            _ => Err(UsageError(format!("unknown command `{text}`; .help lists the commands")).into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_may_end_with_a_semicolon() {
        for text in [".tables", " .tables;\n", "-- which?\n.tables ;"] {
            assert_eq!(Command::parse(text).unwrap(), Command::Tables, "{text}");
        }
        assert_eq!(Command::parse(".schema hunts;").unwrap(), Command::Schema(Some("hunts")));
        assert_eq!(Command::parse("select .5;").unwrap(), Command::Query);
        assert!(Command::parse(".mode csv").unwrap_err().to_string().contains(".help"));
    }
}
