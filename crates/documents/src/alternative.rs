//! Compares the plain body of an e-mail with its HTML body.
//!
//! The HTML body is preferred, because the plain one loses the tables and spells out every link. The two may still
//! differ, for example if a sender edited only one of them.

use std::collections::BTreeSet;

use indicators::{Indicator, IndicatorKind, IndicatorRole, Limits};

use crate::{Result, collector::Collector, html};

/// Returns the indicators in `plain` that `markup` neither shows nor links to.
pub(crate) fn only_in_plain(plain: &str, markup: &str, limits: Limits) -> Result<Vec<Indicator>> {
    let mut page = Collector::new(limits);
    page.add_blocks(html::parse(markup).blocks)?;
    let (embedded, shown): (Vec<_>, Vec<_>) =
        page.finish(None).reading.indicators.into_iter().partition(|it| it.role == IndicatorRole::Embedded);
    let shown: BTreeSet<String> = shown.into_iter().map(|it| it.value).collect();
    let links = indicators::read(addresses(markup).as_bytes(), limits)?.indicators;
    let linked: BTreeSet<String> = links.into_iter().chain(embedded).map(|it| it.value).collect();

    let mut text = Collector::new(limits);
    text.add_text(plain)?;
    let mut found = text.finish(None).reading.indicators;
    found.retain(|it| {
        let may_be_link = it.role == IndicatorRole::Embedded || (it.kind == IndicatorKind::Url && !it.defanged);
        let is_known = shown.contains(&it.value) || (may_be_link && linked.contains(&it.value));
        !is_known
    });
    Ok(found)
}

/// Returns the URLs in the source of a page, one per line.
fn addresses(markup: &str) -> String {
    let words = markup.split(|c: char| c.is_whitespace() || c.is_control() || matches!(c, '"' | '\'' | '<' | '>'));
    words.filter(|word| word.contains("://")).collect::<Vec<_>>().join("\n").replace("&amp;", "&")
}
