//! Finds the domains, IP addresses, URLs and file names in refanged text.

use std::{
    net::{Ipv4Addr, Ipv6Addr},
    ops::Range,
};

use crate::{
    IndicatorKind, IndicatorRole, SkippedReason,
    collector::{Found, Item},
    hint::Hint,
    names::{DottedName, Evidence},
    refang::Refanged,
};

const MAX_URL_BYTES: usize = 4096;
/// Words after which 4 numbers are not an address.
const VERSION_WORDS: [&str; 7] = ["build", "firmware", "release", "section", "ver", "version", "versions"];

/// Returns the values in `text`, in order. A URL is followed by its host.
pub(crate) fn find(text: &Refanged, hint: Hint) -> Vec<Found> {
    let mut scanner = Scanner { source: text, hint, found: Vec::new() };
    text.text.split(is_separator).filter(|run| run.contains(['.', ':'])).for_each(|run| scanner.run(run));
    scanner.found
}

/// Like [`find`], but a URL that fills the cell may contain commas and semicolons.
pub(crate) fn find_in_cell(text: &Refanged, hint: Hint) -> Vec<Found> {
    let is_one_url = text.text.starts_with("http")
        && text.text.matches("://").count() == 1
        && !text.text.contains(|it: char| it.is_whitespace() || it.is_control());
    if !is_one_url {
        return find(text, hint);
    }
    let mut scanner = Scanner { source: text, hint, found: Vec::new() };
    scanner.run(&text.text);
    scanner.found
}

/// Returns whether a character ends any value. East Asian characters do, because those scripts use no spaces.
fn is_separator(character: char) -> bool {
    match character {
        '"' | '<' | '>' | '|' | '`' | ',' | ';' | '*' => true,
        '!'..='~' => false,
        _ => !character.is_alphanumeric() || character >= '\u{2e80}',
    }
}

/// Splits text into ever smaller parts. Every `&str` that a method takes is a part of `source`.
struct Scanner<'a> {
    source: &'a Refanged<'a>,
    hint: Hint,
    found: Vec<Found>,
}

impl Scanner<'_> {
    /// Reads text without separators.
    fn run(&mut self, mut run: &str) {
        while let Some(at) = run.find("://") {
            let start = run[..at].trim_end_matches(|it: char| it.is_ascii_alphabetic()).len();
            // The text of a Markdown link may be a URL too.
            let end = run[at..].find("](").map_or(run.len(), |length| at + length);
            self.pieces(&run[..start]);
            self.url(&run[start..end], at + "://".len() - start);
            run = &run[end..];
        }
        self.pieces(run);
    }

    /// Reads text that has no URL with a scheme.
    fn pieces(&mut self, text: &str) {
        for piece in text.split(['(', ')', '[', ']', '{', '}', '\'']).filter(|piece| piece.contains(['.', ':'])) {
            if !self.host_with_path(piece) {
                piece.split(['=', '?', '!', '&', '#']).for_each(|word| self.word(word));
            }
        }
    }

    /// Reads a URL without a scheme, or a network range. Returns `false` if `piece` is neither.
    fn host_with_path(&mut self, piece: &str) -> bool {
        let Some((head, path)) = piece.split_once('/') else { return false };
        let prefix = path.trim_end_matches('.').parse::<u8>().ok();
        if prefix.is_some() && head.parse::<Ipv6Addr>().is_ok() {
            self.skip(piece);
            return true;
        }
        let Some(host) = head.split([':', '=']).rfind(|part| part.contains('.')) else { return false };
        match (self.host_kind(host, self.evidence(host)), prefix) {
            (None, _) => return false,
            (Some(IndicatorKind::Ipv4), Some(0..32)) => self.skip(piece),
            (Some(IndicatorKind::Ipv4), Some(32)) => self.name(host),
            _ if path.trim_end_matches('.').is_empty() => self.name(host),
            _ => self.url(&piece[self.range(host).start - self.range(piece).start..], 0),
        }
        true
    }

    /// Reads a URL whose authority starts at the offset `host_start`.
    fn url(&mut self, url: &str, host_start: usize) {
        let url = trim_url(url).trim_end_matches("%20");
        let target = self.link_target(url);
        let url = target.unwrap_or_else(|| trim_link_text(url));
        let authority = url[host_start..].split(['/', '?', '#', '\\']).next().unwrap_or_default();
        // The start of the host was a placeholder, as in `https://<id>.example`, or is a stray bracket.
        if !authority.contains(char::is_alphanumeric) || authority.starts_with(['.', ']']) {
            return self.pieces(url[host_start..].trim_start_matches('.'));
        }
        if url.len() > MAX_URL_BYTES {
            return self.skip(url);
        }
        let host_and_port = authority.rsplit('@').next().unwrap_or(authority);
        let (scheme, user) = (&url[..host_start], &authority[..authority.len() - host_and_port.len()]);
        let path = &url[host_start + authority.len()..];
        let address = host_and_port.split(['[', ']']).nth(1).and_then(|text| text.parse::<Ipv6Addr>().ok());
        // The scheme is not searched for, so only a word would remain of `http://domain/`.
        let is_word = !authority.contains('.') && path.trim_matches('/').is_empty();
        // Ordinary files contain placeholders such as `[url]` and `{host}/api` too.
        let is_placeholder = host_and_port.starts_with(['[', '{']);
        if address.is_none() && (is_word || is_placeholder) {
            return self.skip(url);
        }
        let value = [scheme.to_lowercase().as_str(), user, host_and_port.to_lowercase().as_str(), path].concat();
        let role = if target.is_some() { IndicatorRole::Mentioned } else { IndicatorRole::Listed };
        self.push(url, IndicatorKind::Url, value, role);
        if let Some(address) = address {
            return self.push(url, IndicatorKind::Ipv6, address.to_string(), IndicatorRole::Embedded);
        }
        let host = host_and_port.split(':').next().unwrap_or_default();
        if let Some(kind) = self.host_kind(host, Evidence::Certain) {
            self.push(url, kind, host.to_lowercase(), IndicatorRole::Embedded);
        }
    }

    /// Returns the target if `url` is a link in Markdown or AsciiDoc. Reports link to references, and not to malware.
    fn link_target<'u>(&self, url: &'u str) -> Option<&'u str> {
        let range = self.range(url);
        if self.source.is_changed(&range) {
            return None;
        }
        if self.source.text[..range.start].ends_with("](") {
            return Some(url);
        }
        let (target, text) = url.rsplit_once('[')?;
        // A placeholder such as `[id]` or `[GUID]` is not capitalized.
        let is_title = text.starts_with(char::is_uppercase)
            && text.contains(char::is_lowercase)
            && text.trim_end_matches(']').chars().all(char::is_alphabetic);
        (is_title && target.contains("://") && !target.contains('?')).then_some(target)
    }

    /// Reads an address, a path, or names with a label or a port.
    fn word(&mut self, word: &str) {
        let word = word.trim_end_matches(['.', '-', '_', '~']);
        let unlabelled = word.split_once(':').map_or("", |(_, rest)| rest);
        if let Some(address) = ipv6(word).or_else(|| ipv6(word.trim_end_matches(':'))).or_else(|| ipv6(unlabelled)) {
            self.push(word, IndicatorKind::Ipv6, address.to_string(), IndicatorRole::Listed);
        } else if word.contains(['/', '\\']) {
            self.path(word);
        } else if is_mail_address(word) || is_address_range(word) {
            self.skip(word);
        } else {
            word.split(':').for_each(|name| self.name(name.trim_start_matches(['.', '-', '@'])));
        }
    }

    fn path(&mut self, path: &str) {
        if let Some(host) = path.strip_prefix("\\\\").and_then(|rest| rest.split(['\\', '@']).next()) {
            self.name(host);
        }
        let name = path.rsplit(['/', '\\']).next().and_then(|name| name.split(':').next()).unwrap_or_default();
        let is_absolute = path.contains('\\') || path.starts_with(['/', '~', '.', '$']);
        let Some(dotted) = DottedName::new(name) else { return };
        if dotted.is_file_name() || (is_absolute && dotted.has_extension()) {
            let role = if is_detection_name(path) { IndicatorRole::Mentioned } else { IndicatorRole::Listed };
            self.push(path, IndicatorKind::FileName, name.to_owned(), role);
        }
    }

    /// Reads an IPv4 address, a domain or a file name.
    fn name(&mut self, name: &str) {
        if !name.contains('.') {
            return;
        }
        let evidence = self.evidence(name);
        if let Ok(address) = name.parse::<Ipv4Addr>() {
            let role =
                if evidence == Evidence::Certain { Some(IndicatorRole::Listed) } else { self.role_of(name, address) };
            if let Some(role) = role {
                self.push(name, IndicatorKind::Ipv4, name.to_owned(), role);
            }
            return;
        }
        let Some(dotted) = DottedName::new(name) else { return };
        let is_named_as_file = self.hint == Hint::FileName && dotted.is_file_name();
        if dotted.is_domain(evidence) && !is_named_as_file {
            let is_doubtful = evidence == Evidence::None && dotted.may_be_code() && !self.word_before(name).is_empty();
            let role = if is_doubtful { IndicatorRole::Mentioned } else { IndicatorRole::Listed };
            self.push(name, IndicatorKind::Domain, name.to_lowercase(), role);
        } else if dotted.is_file_name() {
            self.push(name, IndicatorKind::FileName, name.to_owned(), IndicatorRole::Listed);
        }
    }

    /// Returns the role of 4 numbers, or `None` if they are a version.
    fn role_of(&self, text: &str, address: Ipv4Addr) -> Option<IndicatorRole> {
        let before = self.word_before(text);
        if VERSION_WORDS.iter().any(|word| before.eq_ignore_ascii_case(word)) || self.is_version_field(text) {
            return None;
        }
        let [_, minor, patch, _] = address.octets();
        let follows_product = before.starts_with(char::is_uppercase) && Hint::of(before) != Hint::Network;
        let has_port = self.source.text[self.range(text).end..].starts_with(':');
        let is_doubtful = follows_product && minor < 20 && patch < 20 && !has_port && self.hint != Hint::Network;
        Some(if is_doubtful { IndicatorRole::Mentioned } else { IndicatorRole::Listed })
    }

    /// Returns whether `part` is the value of a field such as `version="…"` or `FileVersion`.
    fn is_version_field(&self, part: &str) -> bool {
        let before = self.source.text[..self.range(part).start].trim_end_matches([' ', ':', '=', '"', '\'', '“', '”']);
        let name = &before[before.trim_end_matches(char::is_alphabetic).len()..];
        name == "version" || name.ends_with("Version")
    }

    fn host_kind(&self, host: &str, evidence: Evidence) -> Option<IndicatorKind> {
        if host.parse::<Ipv4Addr>().is_ok() {
            return Some(IndicatorKind::Ipv4);
        }
        DottedName::new(host)?.is_domain(evidence).then_some(IndicatorKind::Domain)
    }

    fn evidence(&self, name: &str) -> Evidence {
        match self.hint {
            _ if self.source.is_changed(&self.range(name)) => Evidence::Certain,
            Hint::Network if name.len() == self.source.text.len() => Evidence::Certain,
            Hint::Network => Evidence::Likely,
            _ => Evidence::None,
        }
    }

    /// Returns the word before `part` in the same field, looking back at most 32 bytes.
    fn word_before(&self, part: &str) -> &str {
        let (text, start) = (&self.source.text, self.range(part).start);
        let before =
            text[text.ceil_char_boundary(start.saturating_sub(32))..start].trim_end_matches([' ', ':', '=', '(', '.']);
        &before[before.trim_end_matches(char::is_alphanumeric).len()..]
    }

    fn range(&self, part: &str) -> Range<usize> {
        let start = part.as_ptr().addr() - self.source.text.as_ptr().addr();
        start..start + part.len()
    }

    fn push(&mut self, part: &str, kind: IndicatorKind, value: String, role: IndicatorRole) {
        let range = self.range(part);
        let defanged = self.source.is_changed(&range);
        self.found.push(Found { range, item: Item::value(kind, value, role, defanged) });
    }

    fn skip(&mut self, part: &str) {
        self.found.push(Found { range: self.range(part), item: Item::skipped(SkippedReason::Unsupported, part) });
    }
}

/// Removes the punctuation of the surrounding sentence from the end of a URL.
fn trim_url(url: &str) -> &str {
    let closers = [('(', ')'), ('[', ']'), ('{', '}')].map(|(open, close)| (!url.contains(open)).then_some(close));
    url.trim_end_matches(|it: char| matches!(it, '.' | ':' | '!' | '?' | '\'') || closers.contains(&Some(it)))
}

/// Removes a footnote such as `[1]`, or the text of an AsciiDoc link, from the end of a URL without a query.
fn trim_link_text(url: &str) -> &str {
    let Some((address, text)) = url.rsplit_once('[') else { return url };
    let is_text = text.trim_end_matches(']').chars().all(char::is_alphanumeric);
    if is_text && address.ends_with(char::is_alphanumeric) && !address.contains('?') { address } else { url }
}

/// Parses an IPv6 address that cannot be a name in source code, a time or a fingerprint.
fn ipv6(text: &str) -> Option<Ipv6Addr> {
    let (first, rest) = text.split_once(':')?;
    let is_plausible = first.len() == 4 && first.contains(|it: char| it.is_ascii_digit()) && rest != ":";
    if is_plausible { text.parse().ok() } else { None }
}

/// Returns whether `path` is rather an antivirus name whose variant looks like an extension, such as `PHP/Agent.JS`.
fn is_detection_name(path: &str) -> bool {
    let Some((platform, name)) = path.split_once('/') else { return false };
    let Some((family, variant)) = name.rsplit_once('.') else { return false };
    platform.starts_with(char::is_uppercase)
        && !platform.contains(['.', '\\'])
        && !platform.ends_with(':')
        && !family.contains(['/', '\\'])
        && family.contains(char::is_lowercase)
        && variant.chars().all(char::is_uppercase)
}

fn is_mail_address(word: &str) -> bool {
    let domain = word.split_once('@').filter(|(user, _)| !user.is_empty()).and_then(|(_, it)| DottedName::new(it));
    domain.is_some_and(|domain| domain.is_domain(Evidence::Likely))
}

fn is_address_range(word: &str) -> bool {
    word.split_once('-').is_some_and(|(first, _)| first.parse::<Ipv4Addr>().is_ok())
        && word.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'.' | b'-'))
}
