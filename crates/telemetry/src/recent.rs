//! Keeps the process's most recent log events for diagnostic bundles. They are [redacted](crate::redact) on arrival.

use std::{
    collections::VecDeque,
    fmt::{Debug, Display, Write as _},
    sync::{Mutex, PoisonError},
};

use tracing::{
    Event, Level, Subscriber,
    field::{Field, Visit},
};
use tracing_subscriber::{
    Layer,
    fmt::{
        format::Writer,
        time::{FormatTime as _, SystemTime},
    },
    layer::Context,
};

use crate::redact;

/// Number of lines that are kept of warnings and errors, and again of other events, which would soon displace them.
const MAX_LINES: usize = 500;
/// Limit on a line. All lines together take at most 2 × 500 × 1,000 bytes.
const MAX_LINE_BYTES: usize = 1000;

static PROBLEMS: Mutex<VecDeque<String>> = Mutex::new(VecDeque::new());
static OTHERS: Mutex<VecDeque<String>> = Mutex::new(VecDeque::new());

/// Returns the recent lines of level `info` and above, oldest first.
pub fn lines() -> Vec<String> {
    let mut lines = Vec::new();
    for kept in [&PROBLEMS, &OTHERS] {
        lines.extend(kept.lock().unwrap_or_else(PoisonError::into_inner).iter().cloned());
    }
    // Each line starts with its time.
    lines.sort();
    lines
}

/// The layer that records events.
pub(crate) struct Recorder;

impl<S: Subscriber> Layer<S> for Recorder {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let level = *event.metadata().level();
        let target = event.metadata().target();
        if level > Level::INFO {
            return;
        }
        let mut fields = Fields { target, text: String::new() };
        event.record(&mut fields);
        let mut line = String::new();
        // Writing to a string cannot fail.
        let _ = SystemTime.format_time(&mut Writer::new(&mut line));
        let _ = write!(line, " {level} {target}:{}", fields.text);
        line.truncate(line.floor_char_boundary(MAX_LINE_BYTES));
        line.shrink_to_fit();

        let kept = if level == Level::INFO { &OTHERS } else { &PROBLEMS };
        let mut kept = kept.lock().unwrap_or_else(PoisonError::into_inner);
        if kept.len() == MAX_LINES {
            kept.pop_front();
        }
        kept.push_back(line);
    }
}

struct Fields<'a> {
    target: &'a str,
    text: String,
}

impl Fields<'_> {
    fn push(&mut self, field: &Field, value: impl Display) {
        let _ = write!(self.text, " {}={value}", field.name());
    }
}

impl Visit for Fields<'_> {
    fn record_u64(&mut self, field: &Field, value: u64) {
        self.push(field, value);
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.push(field, value);
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.push(field, value);
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        if field.name() == "message" {
            let _ = write!(self.text, " {}", redact::message(self.target, value));
        } else {
            self.push(field, redact::field(field.name(), value));
        }
    }

    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        self.record_str(field, &format!("{value:?}"));
    }
}

#[cfg(test)]
mod tests {
    use tracing_subscriber::layer::SubscriberExt as _;

    use super::*;

    #[test]
    fn warning_is_redacted_and_outlasts_later_events() {
        tracing::subscriber::with_default(tracing_subscriber::registry().with(Recorder), || {
            tracing::warn!(target: "store", attempt = 2, corpus = "mail", error = "SECRET timed out", "read failed");
            for number in 0..2 * MAX_LINES {
                tracing::info!(target: "store", number, "read");
            }
        });
        let events: Vec<_> = lines().iter().map(|line| line.split_once(' ').unwrap().1.to_owned()).collect();
        let warning = "WARN store: read failed attempt=2 corpus=mail error=[withheld: timed out]";
        assert_eq!(events.iter().filter(|event| *event == warning).count(), 1);
        assert!(events.iter().filter(|event| event.starts_with("INFO")).count() <= MAX_LINES);
    }
}
