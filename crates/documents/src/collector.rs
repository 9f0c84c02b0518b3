//! Passes a file to its format's module, and gathers the indicators, warnings and metadata of all its parts.

use indicators::{IndicatorKind, Limits, Reader, Reading};
use sniff::document::Container;
use types::MEMBER_SEPARATOR;

use crate::{Document, Error, Result, alternative, archives, flow::Block, hex, html, mail, pdf};

/// Maximum nesting of archives and attachments.
pub(crate) const MAX_DEPTH: usize = 8;
/// Maximum number of warnings that are listed. The others are counted.
const MAX_WARNINGS: usize = 50;
/// Maximum length of a title, an author or a part's name.
const MAX_NAME_CHARS: usize = 200;

/// The name of a file's format, or `None` for text, whose format the reader determines.
pub(crate) type Format = Option<&'static str>;

pub(crate) struct Collector {
    limits: Limits,
    reader: Reader,
    document: Document,
    /// The names of the members and attachments that lead to the current part.
    path: Vec<String>,
    warnings: Vec<String>,
    omitted_warnings: usize,
    /// The number of bytes that archives have produced so far.
    pub(crate) unpacked_bytes: u64,
    /// Whether the current part is in an e-mail. An attached message or web page is often the attacker's, so it does
    /// not identify the publisher.
    pub(crate) is_in_mail: bool,
}

impl Collector {
    pub(crate) fn new(limits: Limits) -> Self {
        Self {
            limits,
            reader: Reader::new(limits),
            document: Document::default(),
            path: Vec::new(),
            warnings: Vec::new(),
            omitted_warnings: 0,
            unpacked_bytes: 0,
            is_in_mail: false,
        }
    }

    pub(crate) fn add_file(&mut self, name: &str, bytes: &[u8]) -> Result<Format> {
        self.start_file();
        match sniff::document::container(name, bytes) {
            None => self.reader.add_bytes(bytes).map(|()| None).map_err(Error::from),
            Some(_) if self.path.len() >= MAX_DEPTH => Err(Error::unreadable("it is nested too deeply; extract it")),
            Some(Container::Pdf) => pdf::read(self, bytes).map(|()| Some("PDF")),
            Some(Container::Archive) => archives::read(self, name, bytes),
            Some(Container::Html) => self.add_web_page(&html::decode(bytes)).map(|()| Some("HTML")),
            Some(Container::Mail) => mail::read(self, bytes).map(|()| Some("e-mail")),
        }
    }

    /// Starts a file or a sheet, to which the earlier headings and prose do not apply.
    pub(crate) fn start_file(&mut self) {
        self.reader.start_file();
    }

    /// Adds an archive member or an attachment. If it cannot be read, adds a warning and returns `false`.
    pub(crate) fn add_part(&mut self, name: &str, bytes: &[u8]) -> Result<bool> {
        self.try_part(name, |collector| collector.add_file(name, bytes).map(drop))
    }

    /// Runs `read` for the part `name`. If the part cannot be read, adds a warning and returns `false`.
    pub(crate) fn try_part(&mut self, name: &str, read: impl FnOnce(&mut Self) -> Result) -> Result<bool> {
        self.inside(name, |collector| match read(collector) {
            Err(Error::Unreadable(reason)) => {
                collector.warn(format!("not read, because {reason}"));
                Ok(false)
            }
            result => result.map(|()| true),
        })
    }

    pub(crate) fn inside<T>(&mut self, name: &str, read: impl FnOnce(&mut Self) -> T) -> T {
        self.path.push(one_line(name));
        let result = read(self);
        self.path.pop();
        result
    }

    pub(crate) fn add_text(&mut self, text: &str) -> Result {
        Ok(self.reader.add_text(text)?)
    }

    pub(crate) fn add_table(&mut self, mut rows: Vec<Vec<String>>) -> Result {
        rows.iter_mut().for_each(|row| hex::join_cells(row));
        Ok(self.reader.add_table(&rows)?)
    }

    pub(crate) fn add_blocks(&mut self, blocks: Vec<Block>) -> Result {
        blocks.into_iter().try_for_each(|block| match block {
            Block::Text(text) => self.add_text(&text),
            Block::Table(rows) => self.add_table(rows),
        })
    }

    fn add_web_page(&mut self, text: &str) -> Result {
        let page = html::parse(text);
        if page.blocks.is_empty() {
            return Err(Error::unreadable("it has no text, and scripts are not run; print the page to a PDF file"));
        }
        self.add_html(page)
    }

    pub(crate) fn add_html(&mut self, html::Page { blocks, title, site_name, urls }: html::Page) -> Result {
        if !self.is_in_mail {
            self.describe(&title, &site_name);
            self.add_publishers(urls.iter().flat_map(|url| plain_domains(url)));
        }
        self.add_blocks(blocks)
    }

    /// Adds the indicators in the plain body of an e-mail that its HTML body, `markup`, does not have.
    pub(crate) fn add_plain_alternative(&mut self, plain: &str, markup: &str) -> Result {
        let indicators = alternative::only_in_plain(plain, markup, self.limits)?;
        Ok(self.reader.add_reading(Reading { indicators, ..Reading::default() })?)
    }

    /// Records a title and an author, unless they are empty or an earlier part had them.
    pub(crate) fn describe(&mut self, title: &str, author: &str) {
        for (field, text) in [(&mut self.document.title, title), (&mut self.document.author, author)] {
            if field.is_none() {
                *field = Some(one_line(text)).filter(|text| !text.is_empty());
            }
        }
    }

    pub(crate) fn add_publishers(&mut self, domains: impl IntoIterator<Item = String>) {
        let normalize = |domain: String| domain.to_lowercase().trim_start_matches("www.").to_owned();
        let is_domain = |domain: &String| domain.trim_matches('.').contains('.') && *domain == one_line(domain);
        self.document.publisher_domains.extend(domains.into_iter().map(normalize).filter(is_domain));
    }

    /// Adds a warning about the current part.
    pub(crate) fn warn(&mut self, message: String) {
        if self.warnings.len() == MAX_WARNINGS {
            self.omitted_warnings += 1;
        } else if self.path.is_empty() {
            self.warnings.push(message);
        } else {
            self.warnings.push(format!("{}: {message}", self.path.join(MEMBER_SEPARATOR)));
        }
    }

    /// Returns the error for a container in which no part could be read.
    pub(crate) fn nothing_read(&self) -> Error {
        match self.warnings.last().filter(|_| self.omitted_warnings == 0) {
            Some(warning) => Error::Unreadable(format!("none of its parts can be read, such as {warning}")),
            None => Error::unreadable("none of its parts can be read"),
        }
    }

    pub(crate) fn finish(self, format: Format) -> Document {
        let Self { reader, mut document, warnings, omitted_warnings, .. } = self;
        document.reading = reader.finish();
        if let Some(format) = format {
            format.clone_into(&mut document.reading.format);
        }
        document.reading.warnings.extend(warnings);
        if omitted_warnings > 0 {
            document.reading.warnings.push(format!("more parts were not read completely: {omitted_warnings}"));
        }
        document.publisher_domains.sort();
        document.publisher_domains.dedup();
        document
    }
}

/// Returns the domains in `text` that are not defanged, including the hosts of URLs.
pub(crate) fn plain_domains(text: &str) -> Vec<String> {
    let found = indicators::read(text.as_bytes(), Limits::DEFAULT).unwrap_or_default().indicators;
    found.into_iter().filter(|it| it.kind == IndicatorKind::Domain && !it.defanged).map(|it| it.value).collect()
}

/// Shortens untrusted text to one line without control characters.
pub(crate) fn one_line(text: &str) -> String {
    let words = text.split(|c: char| c.is_whitespace() || c.is_control()).filter(|word| !word.is_empty());
    words.flat_map(|word| [' '].into_iter().chain(word.chars())).skip(1).take(MAX_NAME_CHARS).collect()
}
