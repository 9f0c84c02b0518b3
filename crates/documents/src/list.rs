//! Opens the compressed files and documents that users load as rules or as hash lists.

use std::borrow::Cow;

use rules::{HashList, Opened};
use sniff::document::{Container, OLE_SIGNATURE, container, is_list_container, is_rule_file};
use types::MAX_RULESET_BYTES;

use crate::{Error, Result, archives::Archive, collector::MAX_DEPTH, office};

/// Decompresses a text file, or reads the indicators in a document. Returns `None` for plain text.
pub fn open_list(name: &str, bytes: &[u8]) -> Result<Option<Opened>, Error> {
    is_list_container(name, bytes).then(|| open(name, bytes)).transpose()
}

fn open(name: &str, bytes: &[u8]) -> Result<Opened> {
    let (mut name, mut bytes, mut unpacked_bytes) = (name.to_owned(), Cow::Borrowed(bytes), 0);
    for _ in 0..MAX_DEPTH {
        if !is_list_container(&name, &bytes) {
            if bytes.len() > MAX_RULESET_BYTES {
                return Err(Error::Limit(format!("it unpacks to more than {} MiB; split it", MAX_RULESET_BYTES >> 20)));
            }
            return Ok(Opened::Text(bytes.into_owned()));
        }
        if container(&name, &bytes) != Some(Container::Archive) || bytes.starts_with(OLE_SIGNATURE) {
            break;
        }
        let mut archive = Archive::unpack(&name, &bytes, &mut unpacked_bytes)?;
        archive.check_complete()?;
        if archive.members.len() != 1 || office::is_office_package(archive.names()) {
            // Reading it as a list would drop the rules, and hunt for the hashes in their metadata.
            if archive.names().any(is_rule_file) {
                return Err(Error::unreadable("it is an archive of rule files; extract it, or use ZIP for a feed"));
            }
            break;
        }
        let member = archive.members.remove(0);
        (name, bytes) = (member.name, Cow::Owned(member.bytes));
    }
    Ok(Opened::Document(crate::read(&name, &bytes, HashList::LIMITS)?.reading))
}
