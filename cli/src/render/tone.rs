//! Assigns colors to severities and states, so that a word has the same color in every command.

use clap::builder::styling::{AnsiColor, Style};
use types::Severity;

/// The meaning of a color, in order of urgency.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Tone {
    /// Closed or inactive.
    Muted,
    /// Finished or healthy.
    Good,
    /// In progress, or for information.
    Info,
    /// Incomplete, or waiting for a person.
    Warning,
    /// Failed or matched.
    Bad,
    /// An error, or the highest severity.
    Critical,
}

impl Tone {
    /// Returns the tone of a severity level.
    pub fn of_level(level: Severity) -> Self {
        match level {
            Severity::Informational => Self::Muted,
            Severity::Low => Self::Info,
            Severity::Medium => Self::Warning,
            Severity::High => Self::Bad,
            Severity::Critical => Self::Critical,
        }
    }

    /// Returns the tone of a severity as it is displayed, such as `high` or `high (75)`.
    pub fn of_severity(label: &str) -> Option<Self> {
        findings::severity_of_word(label.split(" (").next()?).map(Self::of_level)
    }

    /// Returns the tone of a state as it is displayed, or `None` if it has none.
    ///
    /// Details after `:` or `(` are ignored. Of several states, as in `leader, not ready`, the most urgent one counts.
    pub fn of_state(text: &str) -> Option<Self> {
        let states = text.split([':', '(']).next()?;
        states.split(',').filter_map(|state| Self::of_single_state(&state.trim().replace('_', " "))).max()
    }

    fn of_single_state(state: &str) -> Option<Self> {
        match state {
            "cancelled" | "dismissed" | "excluded" | "false positive" | "inactive" | "previous" | "removed"
            | "retired" | "superseded" => Some(Self::Muted),
            "active" | "announced" | "caught up" | "clean" | "current" | "finished" | "leader" | "no open findings"
            | "not seen" | "ok" | "resolved" => Some(Self::Good),
            "delivering" | "in progress" | "joining" | "learner" | "new" | "pending" | "pinned" | "running" => {
                Some(Self::Info)
            }
            "awaiting" | "awaiting approval" | "degraded" | "gap" | "held" | "incomplete" | "listing overdue"
            | "needs attention" | "not ready" | "paused" | "possible" | "retrying" | "unconfirmed" | "unknown" => {
                Some(Self::Warning)
            }
            "bad" | "down" | "failing" | "listing failed" | "matched" | "open findings" | "rejected" | "seen"
            | "unavailable" | "unusable" => Some(Self::Bad),
            // These may include a count, as in `2 hosts affected` and `refused 3 times`.
            _ if state.ends_with("affected") || state.starts_with("refused") => Some(Self::Bad),
            _ => None,
        }
    }

    /// Returns a style from the terminal's own palette, which is readable on its background.
    pub(super) fn style(self) -> Style {
        match self {
            Self::Muted => Style::new().dimmed(),
            Self::Good => AnsiColor::Green.on_default(),
            Self::Info => AnsiColor::Cyan.on_default(),
            Self::Warning => AnsiColor::Yellow.on_default(),
            Self::Bad => AnsiColor::Red.on_default(),
            Self::Critical => AnsiColor::Red.on_default().bold(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn most_urgent_state_decides_and_details_do_not() {
        for (state, tone) in [
            ("caught up", Some(Tone::Good)),
            ("caught up, listing overdue", Some(Tone::Warning)),
            ("false_positive", Some(Tone::Muted)),
            ("paused (410 Gone)", Some(Tone::Warning)),
            ("done: a, failing", None),
            ("2 hosts affected", Some(Tone::Bad)),
            ("", None),
        ] {
            assert_eq!(Tone::of_state(state), tone, "{state}");
        }
    }

    #[test]
    fn every_displayed_level_has_its_tone() {
        for level in [Severity::Informational, Severity::Low, Severity::Medium, Severity::High, Severity::Critical] {
            assert_eq!(Tone::of_severity(&format!("{level} (75)")), Some(Tone::of_level(level)));
        }
        assert_eq!(Tone::of_severity("-"), None);
    }
}
