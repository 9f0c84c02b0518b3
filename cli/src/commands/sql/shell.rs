//! Runs queries from an interactive shell or from standard input. Each query reads a fresh snapshot.

use std::{
    io::{BufRead as _, IsTerminal as _, stdin},
    mem,
    ops::ControlFlow,
    sync::Arc,
};

use anyhow::{Context as _, Result};
use rustyline::{DefaultEditor, error::ReadlineError};
use sql::lexer::{is_blank, query_end, skip_blank};

use super::{Context, Options, execute};
use crate::{
    render::StdoutClosed,
    report::{self, notify},
    signals::{Interrupt, Interrupted},
};

const GREETING: &str =
    "End a query with ; and exit with Ctrl-D. .tables lists tables and columns; .help lists all commands.";
/// The exit code for SIGINT, which distinguishes Ctrl-C from other signals.
const CTRL_C: u8 = 130;

pub(super) async fn run(options: &Options, ctx: &mut Context) -> Result<()> {
    if !stdin().is_terminal() {
        return run_from_stdin(options, ctx).await;
    }
    notify(GREETING);
    let mut editor = DefaultEditor::new().context("failed to open the terminal")?;
    let mut query = QueryBuffer::default();
    loop {
        match editor.readline(if query.is_empty() { "sql> " } else { "...> " }) {
            Ok(line) => {
                for complete in query.add(&line) {
                    editor.add_history_entry(complete.trim().replace('\n', " "))?;
                    match execute_until_signal(&complete, options, ctx).await {
                        Err(error) if is_ctrl_c(&error) => {
                            ctx.out.flush()?;
                            notify("note: the query was interrupted");
                            // The rest of the line is dropped too.
                            query = QueryBuffer::default();
                            break;
                        }
                        Err(error) if error.is::<StdoutClosed>() || error.is::<Interrupted>() => return Err(error),
                        Err(error) => notify(report::format_error(&error).trim_end()),
                        Ok(ControlFlow::Break(())) => return Ok(()),
                        Ok(ControlFlow::Continue(())) => {}
                    }
                    ctx.out.flush()?;
                }
            }
            Err(ReadlineError::Interrupted) => query = QueryBuffer::default(),
            Err(ReadlineError::Eof) => return Ok(()),
            Err(error) => return Err(error).context("failed to read the terminal"),
        }
    }
}

/// Runs a command or a query. Fails with [`Interrupted`] if a signal arrives while tables load or SQLite runs.
async fn execute_until_signal(text: &str, options: &Options, ctx: &mut Context) -> Result<ControlFlow<()>> {
    let interrupt = Arc::new(Interrupt::listen()?);
    let result: Result<ControlFlow<()>> = tokio::select! {
        result = Box::pin(execute(text, options, Some(Arc::clone(&interrupt)), ctx)) => result,
        interrupted = interrupt.recv() => Err(interrupted.into()),
    };
    // Also report a signal that arrived during printing.
    interrupt.try_recv().map_or(result, |interrupted| Err(interrupted.into()))
}

fn is_ctrl_c(error: &anyhow::Error) -> bool {
    error.downcast_ref::<Interrupted>().is_some_and(|interrupted| interrupted.exit_code() == CTRL_C)
}

/// Runs the queries from standard input, and stops at the first failure.
async fn run_from_stdin(options: &Options, ctx: &mut Context) -> Result<()> {
    let mut query = QueryBuffer::default();
    for line in crate::text_input::utf8(stdin().lock()).context("failed to read standard input")?.lines() {
        for complete in query.add(&line.context("failed to read standard input")?) {
            if execute(&complete, options, None, ctx).await?.is_break() {
                return Ok(());
            }
        }
    }
    if query.is_empty() { Ok(()) } else { execute(&query.0, options, None, ctx).await.map(drop) }
}

/// A buffer that collects lines until they form a complete query.
#[derive(Default)]
struct QueryBuffer(String);

impl QueryBuffer {
    fn is_empty(&self) -> bool {
        is_blank(&self.0)
    }

    /// Appends a line and returns the queries that it completes.
    fn add(&mut self, line: &str) -> Vec<String> {
        if self.is_empty() {
            self.0.clear();
        }
        self.0.push_str(line);
        self.0.push('\n');
        let mut complete = Vec::new();
        while let Some(end) = command_end(&self.0).or_else(|| line.contains(';').then(|| query_end(&self.0)).flatten())
        {
            let rest = self.0.split_off(end);
            complete.push(mem::replace(&mut self.0, rest));
        }
        complete.retain(|query| !is_blank(query));
        complete
    }
}

/// If `text` starts with a dot command, returns the offset after that command. A dot command ends with a semicolon or a
/// newline.
fn command_end(text: &str) -> Option<usize> {
    let rest = skip_blank(text).strip_prefix('.')?;
    Some(text.len() - rest.len() + rest.find([';', '\n'])? + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn query_ends_at_semicolon_and_command_at_newline() {
        let mut query = QueryBuffer::default();
        assert!(query.add("").is_empty());
        assert_eq!(query.add(" .tables"), [" .tables\n"]);
        assert_eq!(query.add(".tables; select 1; .quit"), [".tables;", " select 1;", " .quit\n"]);
        assert!(query.add("select 1,").is_empty());
        assert_eq!(query.add(".5; "), ["select 1,\n.5;"]);
        assert!(query.add(";").is_empty() && query.is_empty());
    }

    #[test]
    fn semicolons_in_strings_and_comments_are_ignored() {
        let mut query = QueryBuffer::default();
        assert_eq!(query.add("select 1; select 'a;b'; -- not; this"), ["select 1;", " select 'a;b';"]);
        assert!(query.is_empty());
        assert!(query.add("select 'it''s;").is_empty() && query.add("-- text;").is_empty() && !query.is_empty());
        assert_eq!(query.add("' /* ; */;"), ["select 'it''s;\n-- text;\n' /* ; */;"]);
        assert!(query.add("/* a comment;").is_empty() && !query.is_empty());
        assert!(query.add("ends */").is_empty() && query.is_empty());
    }
}
