//! Text with colored parts.
//!
//! Colors are kept beside the text, and become escape sequences only after the text has been escaped. Untrusted text
//! therefore cannot set a color, and widths are measured without color codes.

use std::{
    fmt::{self, Write as _},
    ops::{Deref, Range},
};

use super::{Tone, escape_control};

/// The labels that start a message, and their tones.
const LABELS: [(&str, Tone); 4] =
    [("error:", Tone::Critical), ("warning:", Tone::Warning), ("note:", Tone::Info), ("help:", Tone::Info)];

/// Text in which some parts have a [`Tone`]. It displays and dereferences as the plain text.
#[derive(Clone, Debug, Default)]
pub struct Styled {
    text: String,
    /// The byte ranges that have a tone, in order and without overlaps.
    spans: Vec<(Range<usize>, Tone)>,
}

impl Styled {
    /// Creates text that has one tone, or none.
    pub fn new(text: impl Into<String>, tone: impl Into<Option<Tone>>) -> Self {
        let text = text.into();
        let spans = tone.into().map(|tone| (0..text.len(), tone)).into_iter().collect();
        Self { text, spans }
    }

    /// Creates the name of a state, in the tone of [`Tone::of_state`].
    pub fn state(state: impl fmt::Display) -> Self {
        let state = state.to_string();
        let tone = Tone::of_state(&state);
        Self::new(state, tone)
    }

    /// Creates a message whose label, such as `warning:`, has a tone. So has the `help:` line of an error.
    ///
    /// Other labels after the start are ignored, because they may be part of a file name.
    pub fn message(text: impl Into<String>) -> Self {
        let text = text.into();
        let mut spans = Vec::new();
        let unindented = text.trim_start_matches(' ');
        if let Some((label, tone)) = LABELS.into_iter().find(|(label, _)| unindented.starts_with(label)) {
            let start = text.len() - unindented.len();
            spans.push((start..start + label.len(), tone));
        }
        // `report::format_error` indents the lines of a cause further than this.
        let help = "\n   help:";
        if text.starts_with("error:")
            && let Some(start) = text.rfind(help)
        {
            let end = start + help.len();
            spans.push((end - "help:".len()..end, Tone::Info));
        }
        Self { text, spans }
    }

    /// Creates text whose first line ends with a state, as in `web in uploads: caught up`.
    pub fn with_state_in_heading(text: String) -> Self {
        let heading = text.lines().next().unwrap_or_default();
        let span = heading
            .rsplit_once(": ")
            .and_then(|(_, state)| Some((heading.len() - state.len()..heading.len(), Tone::of_state(state)?)));
        Self { text, spans: span.into_iter().collect() }
    }

    /// Returns this text followed by `next`.
    #[must_use]
    pub fn then(mut self, next: impl Into<Self>) -> Self {
        self.push(next);
        self
    }

    /// Appends text with its tones.
    pub fn push(&mut self, next: impl Into<Self>) {
        let Self { text, spans } = next.into();
        let offset = self.text.len();
        self.spans.extend(spans.into_iter().map(|(span, tone)| (offset + span.start..offset + span.end, tone)));
        self.text.push_str(&text);
    }

    /// Appends text without a tone.
    pub fn push_str(&mut self, text: &str) {
        self.text.push_str(text);
    }

    /// Removes trailing white space.
    pub(super) fn truncate_white_space(&mut self) {
        let end = self.text.trim_end().len();
        self.text.truncate(end);
        self.spans.retain_mut(|(span, _)| {
            span.end = span.end.min(end);
            span.start < span.end
        });
    }

    /// Returns the text with its control characters escaped, and with color codes if `has_color` is true.
    pub(super) fn render(&self, has_color: bool) -> String {
        let spans = if has_color { self.spans.as_slice() } else { &[] };
        let mut rendered = String::with_capacity(self.text.len() + 1);
        let mut position = 0;
        for (span, tone) in spans {
            let before = escape_control(&self.text[position..span.start]);
            let inside = escape_control(&self.text[span.clone()]);
            let style = tone.style();
            write!(rendered, "{before}{style}{inside}{style:#}").expect("writing to a string does not fail");
            position = span.end;
        }
        rendered.push_str(&escape_control(&self.text[position..]));
        rendered
    }
}

impl From<String> for Styled {
    fn from(text: String) -> Self {
        Self { text, spans: Vec::new() }
    }
}

impl From<&str> for Styled {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

impl Deref for Styled {
    type Target = str;

    fn deref(&self) -> &str {
        &self.text
    }
}

impl fmt::Display for Styled {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

#[cfg(test)]
impl PartialEq<&str> for Styled {
    fn eq(&self, other: &&str) -> bool {
        self.text == *other
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn untrusted_text_is_escaped_with_and_without_color() {
        let text = Styled::from("a\x1b[31m ").then(Styled::new("b\x1b[0m", Tone::Good)).then(" \u{202e}é");
        assert_eq!(text.render(false), r"a\x1b[31m b\x1b[0m \xe2\x80\xaeé");
        assert_eq!(text.render(true), "a\\x1b[31m \x1b[32mb\\x1b[0m\x1b[0m \\xe2\\x80\\xaeé");
    }

    #[test]
    fn only_the_labels_of_a_message_have_color() {
        let render = |text: &str| Styled::message(text).render(true);
        assert_eq!(render("warning: a\nerror: b\n   help: c"), "\x1b[33mwarning:\x1b[0m a\nerror: b\n   help: c");
        assert_eq!(
            render("error: a\n    help: b\n   help: c"),
            "\x1b[1m\x1b[31merror:\x1b[0m a\n    help: b\n   \x1b[36mhelp:\x1b[0m c"
        );
        assert_eq!(render("2 files, note: a"), "2 files, note: a");
    }

    #[test]
    fn heading_ends_with_its_state() {
        let text = Styled::with_state_in_heading("web in a: caught up\n  b: failing".to_owned());
        assert_eq!(text.render(true), "web in a: \x1b[32mcaught up\x1b[0m\n  b: failing");
    }
}
