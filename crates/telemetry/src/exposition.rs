//! Content negotiation for metrics: OpenMetrics, or the older Prometheus text format that many agents still require.

use std::collections::BTreeMap;

const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
const PROMETHEUS_TEXT: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Returns the content type and body for a request with this `Accept` header.
///
/// The argument `text` holds all metrics in OpenMetrics format. The response uses that format by default.
pub fn exposition(accept: Option<&str>, text: String) -> (&'static str, String) {
    let accept = accept.unwrap_or_default();
    let [open, plain] = ["application/openmetrics-text", "text/plain"].map(|kind| quality(accept, kind));
    if plain > open { (PROMETHEUS_TEXT, to_prometheus_text(&text)) } else { (OPEN_METRICS, text) }
}

/// Returns the quality value of a media type in thousandths, or 0 if `accept` does not list it explicitly.
fn quality(accept: &str, kind: &str) -> u32 {
    let range_quality = |range: &str| {
        let mut parts = range.split(';').map(str::trim);
        if !parts.next()?.eq_ignore_ascii_case(kind) {
            return None;
        }
        let weight = parts.find_map(|part| part.strip_prefix("q=")).unwrap_or("1");
        let (integer, fraction) = weight.split_once('.').unwrap_or((weight, ""));
        format!("{integer}{fraction:0<3.3}").parse().ok()
    };
    accept.split(',').filter_map(range_quality).max().unwrap_or(0)
}

/// Converts OpenMetrics to the Prometheus text format. Adds the samples' `_total` or `_info` suffix to the names in
/// `HELP` and `TYPE` lines, and drops `UNIT` and `EOF` lines.
fn to_prometheus_text(text: &str) -> String {
    let metadata = |line: &str, keyword: &str| {
        let (name, rest) = line.strip_prefix("# ")?.strip_prefix(keyword)?.strip_prefix(' ')?.split_once(' ')?;
        Some((name.to_owned(), rest.to_owned()))
    };
    let kinds: BTreeMap<String, String> = text.lines().filter_map(|line| metadata(line, "TYPE")).collect();
    let sample = |name: &str| match kinds.get(name).map(String::as_str) {
        Some("counter") => format!("{name}_total"),
        Some("info") => format!("{name}_info"),
        _ => name.to_owned(),
    };
    let mut plain = String::with_capacity(text.len());
    for line in text.lines().filter(|line| *line != "# EOF" && !line.starts_with("# UNIT ")) {
        match (metadata(line, "HELP"), metadata(line, "TYPE")) {
            (Some((name, help)), _) => plain += &format!("# HELP {} {help}", sample(&name)),
            (_, Some((name, kind))) => {
                let kind = match kind.as_str() {
                    "info" => "gauge",
                    "unknown" => "untyped",
                    kind => kind,
                };
                plain += &format!("# TYPE {} {kind}", sample(&name));
            }
            (None, None) => plain += line,
        }
        plain.push('\n');
    }
    plain
}

#[cfg(test)]
mod tests {
    use super::*;

    const OPEN: &str = "# HELP jobs Jobs that ended.\n# TYPE jobs counter\njobs_total{kind=\"list\"} 2\n\
                        # HELP age_seconds Age.\n# UNIT age_seconds seconds\n# TYPE age_seconds gauge\nage_seconds 1.5\n# EOF\n";

    fn kind(accept: Option<&str>) -> &'static str {
        exposition(accept, OPEN.to_owned()).0
    }

    #[test]
    fn returns_prometheus_text_on_request() {
        let (kind, text) = exposition(Some("text/plain;version=0.0.4"), OPEN.to_owned());
        assert_eq!(kind, PROMETHEUS_TEXT);
        assert_eq!(
            text,
            "# HELP jobs_total Jobs that ended.\n# TYPE jobs_total counter\njobs_total{kind=\"list\"} 2\n\
             # HELP age_seconds Age.\n# TYPE age_seconds gauge\nage_seconds 1.5\n"
        );
    }

    #[test]
    fn higher_quality_value_wins() {
        let prometheus = "application/openmetrics-text;version=1.0.0;q=0.5,text/plain;version=0.0.4;q=0.25,*/*;q=0.1";
        assert_eq!(kind(Some(prometheus)), OPEN_METRICS);
        assert_eq!(kind(Some("text/plain;q=0.5, application/openmetrics-text;q=0.25")), PROMETHEUS_TEXT);
    }

    #[test]
    fn defaults_to_open_metrics() {
        assert_eq!([kind(None), kind(Some("*/*")), kind(Some("text/html"))], [OPEN_METRICS; 3]);
        assert_eq!(exposition(None, OPEN.to_owned()).1, OPEN);
    }
}
