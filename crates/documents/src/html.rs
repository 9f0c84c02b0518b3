//! Extracts the visible text and the tables of a web page.
//!
//! Scripts, styles, attributes and the links in menus and footers are left out, because their addresses and digests
//! are not indicators. No tree is built, so time is linear and an unclosed element hides no text.

use std::borrow::Cow;

use encoding_rs::{Encoding, WINDOWS_1252};
use html5gum::{DefaultEmitter, StartTag, State, Token, Tokenizer};

use crate::flow::{Block, Flow, Span};

/// Number of bytes that are searched for the declaration of an encoding.
const DECLARATION_BYTES: usize = 4096;
const BLOCK_ELEMENTS: [&str; 31] = [
    "address",
    "article",
    "aside",
    "blockquote",
    "br",
    "button",
    "caption",
    "dd",
    "details",
    "div",
    "dl",
    "dt",
    "figcaption",
    "footer",
    "h1",
    "h2",
    "h3",
    "h4",
    "h5",
    "h6",
    "header",
    "hr",
    "li",
    "main",
    "nav",
    "ol",
    "option",
    "p",
    "pre",
    "section",
    "ul",
];
/// The elements whose content is one run of text that is not shown.
const HIDDEN_ELEMENTS: [&str; 5] = ["script", "style", "iframe", "noembed", "noscript"];

#[derive(Default)]
pub(crate) struct Page {
    pub(crate) blocks: Vec<Block>,
    pub(crate) title: String,
    pub(crate) site_name: String,
    /// The addresses that the page gives as its own.
    pub(crate) urls: Vec<String>,
}

#[derive(Default)]
struct Parser {
    page: Page,
    flow: Flow,
    is_hidden: bool,
    is_title: bool,
    is_link: bool,
    /// The number of open menus and footers.
    navigation: usize,
    /// The number of open elements whose white space is kept.
    verbatim: usize,
}

/// Decodes a page by its byte order mark, as UTF-8, or by its declared encoding.
pub(crate) fn decode(bytes: &[u8]) -> Cow<'_, str> {
    if let Some(text) = types::text::from_utf16(bytes) {
        return Cow::Owned(text);
    }
    if let Ok(text) = str::from_utf8(bytes) {
        return Cow::Borrowed(text.trim_start_matches('\u{feff}'));
    }
    let head = String::from_utf8_lossy(&bytes[..bytes.len().min(DECLARATION_BYTES)]).to_ascii_lowercase();
    let label = head
        .split_once("charset=")
        .and_then(|(_, rest)| rest.trim_start_matches(['"', '\'', ' ']).split(['"', '\'', ' ', ';', '>', '/']).next());
    let declared = label.and_then(|label| Encoding::for_label_no_replacement(label.as_bytes()));
    // A declaration that is legible as ASCII cannot be in UTF-16.
    declared.unwrap_or(WINDOWS_1252).output_encoding().decode(bytes).0
}

pub(crate) fn parse(text: &str) -> Page {
    let mut emitter = DefaultEmitter::default();
    emitter.naively_switch_states(true);
    let mut tokenizer = Tokenizer::new_with_emitter(text, emitter);
    let mut parser = Parser::default();
    while let Some(Ok(token)) = tokenizer.next() {
        match token {
            Token::StartTag(tag) => {
                parser.start(&tag);
                // In XHTML, an empty script has no end tag, and the rest of the page is not its code.
                if tag.self_closing {
                    tokenizer.set_state(State::Data);
                    (parser.is_hidden, parser.is_title) = (false, false);
                }
            }
            Token::EndTag(tag) => parser.end(&String::from_utf8_lossy(&tag.name)),
            Token::String(text) => parser.text(&String::from_utf8_lossy(&text.value)),
            Token::Comment(comment) => parser.comment(&String::from_utf8_lossy(&comment.value)),
            Token::Doctype(_) | Token::ProcessingInstruction(_) | Token::Error(_) => {}
        }
    }
    Page { blocks: parser.flow.finish(), ..parser.page }
}

impl Parser {
    fn start(&mut self, tag: &StartTag<()>) {
        let attribute = |name: &str| {
            let value = tag.attributes.get(name.as_bytes());
            value.map(|value| String::from_utf8_lossy(&value.value).trim().to_owned()).unwrap_or_default()
        };
        let span = |name: &str| attribute(name).parse().unwrap_or(1);
        let name = String::from_utf8_lossy(&tag.name);
        if BLOCK_ELEMENTS.contains(&&*name) {
            self.flow.end_line();
        }
        match &*name {
            "title" => self.is_title = true,
            "a" => self.is_link = true,
            // A footnote's number must not become a part of the value before it.
            "sup" => self.flow.space(),
            "nav" | "footer" => self.navigation += 1,
            "main" | "article" => self.navigation = 0,
            "pre" | "code" | "textarea" => self.verbatim += 1,
            "table" => self.flow.start_table(),
            "tr" => self.flow.start_row(),
            "td" | "th" => self.flow.start_cell(Span { columns: span("colspan"), rows: span("rowspan") }),
            "link" if attribute("rel").eq_ignore_ascii_case("canonical") => self.page.urls.push(attribute("href")),
            "meta" if attribute("property") == "og:url" => self.page.urls.push(attribute("content")),
            "meta" if attribute("property") == "og:site_name" => self.page.site_name = attribute("content"),
            name => self.is_hidden = HIDDEN_ELEMENTS.contains(&name),
        }
    }

    fn end(&mut self, name: &str) {
        (self.is_hidden, self.is_title) = (false, false);
        if BLOCK_ELEMENTS.contains(&name) {
            self.flow.end_line();
        }
        match name {
            "a" => self.is_link = false,
            "nav" | "footer" => self.navigation = self.navigation.saturating_sub(1),
            "pre" | "code" | "textarea" => self.verbatim = self.verbatim.saturating_sub(1),
            "table" => self.flow.end_table(),
            "td" | "th" | "tr" => self.flow.end_cell(),
            _ => {}
        }
    }

    fn text(&mut self, text: &str) {
        if self.is_title {
            // Later titles belong to images.
            if self.page.title.is_empty() {
                text.clone_into(&mut self.page.title);
            }
        } else if self.is_hidden || (self.is_link && self.navigation > 0) {
            self.flow.space();
        } else if self.verbatim > 0 {
            self.flow.push(&text.replace('\u{a0}', " "));
        } else {
            for (index, word) in text.split(char::is_whitespace).enumerate() {
                if index > 0 {
                    self.flow.space();
                }
                self.flow.push(word);
            }
        }
    }

    /// Records the address in the comment that browsers add when they save a page.
    fn comment(&mut self, text: &str) {
        if let Some((_, url)) = text.trim().strip_prefix("saved from url=").and_then(|rest| rest.split_once(')')) {
            self.page.urls.push(url.to_owned());
        }
    }
}
