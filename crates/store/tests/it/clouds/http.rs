//! A minimal HTTP server for the cloud fakes.

use std::{
    collections::BTreeMap,
    io::{BufRead as _, BufReader, Read as _, Write as _},
    net::{TcpListener, TcpStream},
    ops::Range,
    sync::Arc,
    thread,
};

use percent_encoding::percent_decode_str;
use url::form_urlencoded;

pub(super) struct Request {
    pub(super) method: String,
    /// The percent-decoded path.
    pub(super) path: String,
    pub(super) query: BTreeMap<String, String>,
    /// The headers, with lowercase names.
    pub(super) headers: BTreeMap<String, String>,
    pub(super) body: Vec<u8>,
}

impl Request {
    pub(super) fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", String::as_str)
    }

    pub(super) fn param(&self, name: &str) -> Option<&str> {
        self.query.get(name).map(String::as_str)
    }
}

pub(super) struct Reply {
    pub(super) status: u16,
    pub(super) headers: Vec<(&'static str, String)>,
    pub(super) body: Vec<u8>,
}

impl Reply {
    pub(super) fn new(status: u16, body: impl Into<Vec<u8>>) -> Self {
        Self { status, headers: Vec::new(), body: body.into() }
    }

    /// Returns an XML error response in the format that Google and Azure share.
    pub(super) fn error(status: u16, code: &str) -> Self {
        Self::new(status, format!("<?xml version='1.0' encoding='UTF-8'?><Error><Code>{code}</Code></Error>"))
    }

    pub(super) fn with(mut self, name: &'static str, value: impl Into<String>) -> Self {
        self.headers.push((name, value.into()));
        self
    }

    /// Returns a response with the content, or with the requested range.
    pub(super) fn content(request: &Request, content: &[u8]) -> Self {
        let Some(range) = range(request.header("range"), content.len()) else { return Self::new(200, content) };
        let content_range = format!("bytes {}-{}/{}", range.start, range.end - 1, content.len());
        Self::new(206, &content[range]).with("Content-Range", content_range)
    }
}

fn range(header: &str, length: usize) -> Option<Range<usize>> {
    let (first, last) = header.strip_prefix("bytes=")?.split_once('-')?;
    Some(first.parse().unwrap()..length.min(last.parse::<usize>().unwrap() + 1))
}

/// Serves until the process exits. Returns the address.
pub(super) fn serve(handler: impl Fn(&Request) -> Reply + Send + Sync + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (address, handler) = (listener.local_addr().unwrap().to_string(), Arc::new(handler));
    thread::spawn(move || {
        for connection in listener.incoming() {
            let handler = Arc::clone(&handler);
            thread::spawn(move || serve_connection(&connection.unwrap(), &*handler));
        }
    });
    address
}

fn serve_connection(mut connection: &TcpStream, handler: &dyn Fn(&Request) -> Reply) {
    let mut reader = BufReader::new(connection);
    while let Some(request) = read(&mut reader) {
        let Reply { status, headers, body } = handler(&request);
        let mut head = format!("HTTP/1.1 {status} -\r\nContent-Length: {}\r\n", body.len());
        for (name, value) in headers {
            head += &format!("{name}: {value}\r\n");
        }
        let body = if request.method == "HEAD" { &[][..] } else { &body };
        connection.write_all(&[head.as_bytes(), b"\r\n", body].concat()).unwrap();
    }
}

fn read(reader: &mut BufReader<&TcpStream>) -> Option<Request> {
    let mut line = String::new();
    let mut next = || {
        line.clear();
        reader.read_line(&mut line).ok().filter(|bytes| *bytes > 0)?;
        Some(line.trim_end().to_owned())
    };
    let first = next()?;
    let mut parts = first.split(' ');
    let (method, target) = (parts.next()?.to_owned(), parts.next()?);
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let mut headers = BTreeMap::new();
    while let Some((name, value)) = next()?.split_once(": ") {
        headers.insert(name.to_ascii_lowercase(), value.to_owned());
    }
    let length = headers.get("content-length").map_or(0, |length| length.parse().unwrap());
    let mut body = vec![0; length];
    reader.read_exact(&mut body).ok()?;
    let path = percent_decode_str(path).decode_utf8().unwrap().into_owned();
    let query = form_urlencoded::parse(query.as_bytes()).into_owned().collect();
    Some(Request { method, path, query, headers, body })
}
