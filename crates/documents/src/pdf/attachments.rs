//! Reads the files that are attached to a PDF file or to its pages.

use std::collections::BTreeSet;

use hayro_interpret::hayro_syntax::{
    Pdf,
    object::{self, Array, Dict, Stream},
};

use super::decode;
use crate::{Error, Result, collector::Collector};

/// Maximum number of nodes that are visited in the tree of attachments, which may have cycles.
const MAX_NODES: usize = 10_000;

/// Reads the attachments, and returns whether any could be read.
pub(super) fn read(collector: &mut Collector, pdf: &Pdf) -> Result<bool> {
    let (mut is_any_read, mut seen) = (false, BTreeSet::new());
    for file in specifications(pdf) {
        let stream = |files: Dict<'_>| files.get_ref("F").or_else(|| files.get_ref("UF"));
        let Some(id) = file.get::<Dict<'_>>("EF").and_then(stream) else { continue };
        if !seen.insert(id.obj_number) {
            continue;
        }
        let name = file.get::<object::String<'_>>("UF").or_else(|| file.get("F"));
        let name = name.map_or_else(|| "attachment".to_owned(), |name| decode(name.as_bytes()));
        is_any_read |= collector.try_part(&name, |collector| {
            let bytes = pdf.xref().get::<Stream<'_>>(id.into()).and_then(|stream| stream.decoded_data().ok());
            collector.add_file(&name, &bytes.ok_or_else(|| Error::damaged("invalid stream"))?).map(drop)
        })?;
    }
    Ok(is_any_read)
}

fn specifications(pdf: &Pdf) -> Vec<Dict<'_>> {
    let annotations = pdf.pages().iter().flat_map(|page| dictionaries(page.raw(), "Annots"));
    let mut files: Vec<Dict<'_>> = annotations.filter_map(|annotation| annotation.get("FS")).collect();
    let catalog = pdf.xref().get::<Dict<'_>>(pdf.xref().root_id());
    let root = catalog.and_then(|catalog| catalog.get::<Dict<'_>>("Names")?.get::<Dict<'_>>("EmbeddedFiles"));
    let mut nodes = Vec::from_iter(root);
    for _ in 0..MAX_NODES {
        let Some(node) = nodes.pop() else { break };
        files.extend(dictionaries(&node, "Names"));
        nodes.extend(dictionaries(&node, "Kids"));
    }
    files
}

/// Returns the dictionaries in the array at `key`.
pub(super) fn dictionaries<'a>(parent: &Dict<'a>, key: &str) -> Vec<Dict<'a>> {
    parent.get::<Array<'a>>(key).map(|array| array.filter_iter::<Dict<'a>>().collect()).unwrap_or_default()
}
