//! Formats the state of a move, as text and as JSON.

use std::time::Duration;

use protocol::v1::{self, MoveStage};
use serde_json::{Value, json};

use crate::render::{bytes, count, elapsed, one_line};

/// Describes a move in one line, as in `copying: 1,200/7,500 objects, 150 MiB, 42 s left`.
pub(super) fn text(state: &v1::TenantMove) -> String {
    let mut text = stage_name(state.stage()).replace('_', " ");
    if state.stage() == MoveStage::Copying && state.objects_total > 0 {
        let (copied, total) = (count(state.objects_copied), count(state.objects_total));
        text += &format!(": {copied}/{total} objects, {}", bytes(state.bytes_copied));
        text.extend(state.eta_ms.map(|ms| format!(", {} left", elapsed(Duration::from_millis(ms)))));
    }
    if let Some(error) = non_empty(&state.error).map(one_line) {
        text +=
            &if state.stage() == MoveStage::Aborted { format!(" ({error})") } else { format!("; blocked: {error}") };
    }
    text
}

pub(super) fn json(state: &v1::TenantMove) -> Value {
    let positive = |number: u64| Some(number).filter(|number| *number > 0);
    json!({
        "tenant": state.tenant, "from": state.from, "to": state.to, "epoch": state.epoch,
        "stage": stage_name(state.stage()), "hold": state.hold,
        "max_bytes_per_second": positive(state.max_bytes_per_second),
        "max_objects_per_second": positive(state.max_objects_per_second),
        "objects_copied": state.objects_copied, "objects_total": state.objects_total,
        "bytes_copied": state.bytes_copied, "eta_ms": state.eta_ms, "fence_ms": state.fence_ms,
        "error": non_empty(&state.error), "requested_by": state.requested_by,
        "opened_at_ms": state.opened_at_ms, "updated_at_ms": positive(state.updated_at_ms),
    })
}

pub(super) fn non_empty(text: &str) -> Option<&str> {
    Some(text).filter(|text| !text.is_empty())
}

fn stage_name(stage: MoveStage) -> String {
    stage.as_str_name().trim_start_matches("MOVE_STAGE_").to_ascii_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_shows_progress_while_copying_and_the_reason_for_a_stop() {
        let text = |stage: MoveStage, error: &str| {
            text(&v1::TenantMove {
                stage: stage.into(),
                objects_copied: 1200,
                objects_total: 7500,
                bytes_copied: 150 << 20,
                eta_ms: Some(42_000),
                error: error.to_owned(),
                ..v1::TenantMove::default()
            })
        };
        assert_eq!(text(MoveStage::Copying, ""), "copying: 1,200/7,500 objects, 150 MiB, 42 s left");
        assert_eq!(text(MoveStage::CuttingOver, "cell b is down"), "cutting over; blocked: cell b is down");
        assert_eq!(text(MoveStage::Aborted, "requested by ada"), "aborted (requested by ada)");
    }
}
