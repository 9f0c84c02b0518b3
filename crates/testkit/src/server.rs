//! A scripted HTTP/1.1 server on loopback. Unlike a real one, it can send invalid responses and break connections.
//!
//! Each connection has a thread, so a handler may block. Request bodies need a `Content-Length`.

use std::{
    collections::BTreeMap,
    io::{self, BufRead as _, BufReader, Read as _, Write as _},
    net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream},
    sync::{Arc, Weak},
    thread::{self, JoinHandle},
    time::Duration,
};

use percent_encoding::percent_decode_str;

#[derive(Clone, Debug)]
pub struct Request {
    pub method: String,
    /// The path and the query, as they were sent.
    pub target: String,
    /// The percent-decoded path.
    pub path: String,
    pub query: BTreeMap<String, String>,
    /// The headers, with lowercase names. Repeated values are joined by commas.
    pub headers: BTreeMap<String, String>,
    pub body: Vec<u8>,
    /// The number of connections that the server accepted before this request's.
    pub connection: usize,
}

impl Request {
    /// Returns a header's value, which is empty if the header is absent.
    pub fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", String::as_str)
    }

    pub fn param(&self, name: &str) -> Option<&str> {
        self.query.get(name).map(String::as_str)
    }

    fn read(reader: &mut BufReader<&TcpStream>, connection: usize) -> Option<Self> {
        // A TLS handshake may have no line break to wait for.
        reader.fill_buf().ok()?.first().filter(|byte| byte.is_ascii_uppercase())?;
        let mut lines = reader.by_ref().lines().map_while(Result::ok);
        let first = lines.next()?;
        let mut parts = first.split(' ');
        let (method, target) = (parts.next()?.to_owned(), parts.next()?);
        // A request to a proxy has the whole URL.
        let target = target.strip_prefix("http://").and_then(|url| url.get(url.find('/')?..)).unwrap_or(target);
        let mut headers = BTreeMap::<_, String>::new();
        while let Some((name, value)) = lines.next()?.split_once(':') {
            let entry = headers.entry(name.to_ascii_lowercase());
            entry.and_modify(|earlier| earlier.push(',')).or_default().push_str(value.trim());
        }
        let mut body = vec![0; headers.get("content-length").map_or(Ok(0), |length| length.parse()).ok()?];
        reader.read_exact(&mut body).ok()?;
        let decode = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let pairs = query.split_terminator('&').map(|pair| pair.split_once('=').unwrap_or((pair, "")));
        let query = pairs.map(|(name, value)| (decode(name), decode(&value.replace('+', " ")))).collect();
        Some(Self { method, target: target.to_owned(), path: decode(path), query, headers, body, connection })
    }
}

/// The server's treatment of a connection after a reply.
#[derive(Clone, Copy, Debug)]
pub enum After {
    KeepAlive,
    Close,
    Reset,
    /// Keeps the connection open without sending anything.
    Stall,
}

/// A response. It gets a `Content-Length` unless it has one, or a `Transfer-Encoding`.
pub struct Reply {
    /// 0 sends nothing.
    pub status: u16,
    pub headers: BTreeMap<String, String>,
    pub body: Vec<u8>,
    pub after: After,
}

impl Reply {
    pub fn new(status: u16, body: impl Into<Vec<u8>>) -> Self {
        Self { status, headers: BTreeMap::new(), body: body.into(), after: After::KeepAlive }
    }

    /// Sends no response.
    pub fn none(after: After) -> Self {
        Self::new(0, "").then(after)
    }

    /// Returns an error in the XML format that object storage services share.
    pub fn error(status: u16, code: &str) -> Self {
        Self::new(status, format!("<?xml version='1.0' encoding='UTF-8'?><Error><Code>{code}</Code></Error>"))
    }

    /// Returns a response with the content, or with the requested range, which must have both bounds.
    pub fn content(request: &Request, content: &[u8]) -> Self {
        let range = request.header("range").strip_prefix("bytes=").and_then(|range| range.split_once('-'));
        let Some((first, last)) = range else { return Self::new(200, content) };
        let [first, last] = [first, last].map(|bound| bound.parse::<usize>().expect("the bound is a number"));
        let last = last.min(content.len() - 1);
        Self::new(206, &content[first..=last]).with("content-range", format!("bytes {first}-{last}/{}", content.len()))
    }

    /// Sets or replaces a header.
    pub fn with(mut self, name: &str, value: impl Into<String>) -> Self {
        self.headers.retain(|other, _| !other.eq_ignore_ascii_case(name));
        self.headers.insert(name.to_owned(), value.into());
        self
    }

    pub fn then(self, after: After) -> Self {
        Self { after, ..self }
    }

    fn encode(&self, method: &str) -> Vec<u8> {
        let mut lines = vec![format!("HTTP/1.1 {} -", self.status)];
        lines.extend(self.headers.iter().map(|(name, value)| format!("{name}: {value}")));
        if !self.headers.keys().any(|name| matches!(&*name.to_lowercase(), "content-length" | "transfer-encoding")) {
            lines.push(format!("content-length: {}", self.body.len()));
        }
        let body = if method == "HEAD" { &[][..] } else { &self.body };
        [lines.join("\r\n").as_bytes(), b"\r\n\r\n", body].concat()
    }
}

type Handler = dyn Fn(&Request) -> Reply + Send + Sync;

/// A running server. Dropping it closes the port and all connections.
pub struct Server {
    pub address: SocketAddr,
    listener: Arc<TcpListener>,
    acceptor: Option<JoinHandle<()>>,
}

impl Server {
    pub fn start(handler: impl Fn(&Request) -> Reply + Send + Sync + 'static) -> Self {
        Self::on_port(0, Arc::new(handler))
    }

    pub(crate) fn on_port(port: u16, handler: Arc<Handler>) -> Self {
        let listener = Arc::new(TcpListener::bind((Ipv4Addr::LOCALHOST, port)).expect("the port is free"));
        let (address, shared) = (listener.local_addr().expect("the socket is bound"), Arc::clone(&listener));
        Self { address, listener, acceptor: Some(thread::spawn(move || accept(&shared, &handler))) }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        _ = rustix::net::shutdown(&self.listener, rustix::net::Shutdown::Both); // interrupts `accept`
        _ = self.acceptor.take().map(JoinHandle::join);
    }
}

/// Serves until the process exits. Returns the address.
pub fn serve(handler: impl Fn(&Request) -> Reply + Send + Sync + 'static) -> String {
    Box::leak(Box::new(Server::start(handler))).address.to_string()
}

fn accept(listener: &TcpListener, handler: &Arc<Handler>) {
    let mut streams = Vec::new();
    for stream in listener.incoming().map_while(Result::ok).map(Arc::new) {
        let (connection, handler) = (streams.len(), Arc::clone(handler));
        streams.push(Arc::downgrade(&stream));
        thread::spawn(move || serve_connection(&stream, connection, &*handler));
    }
    for stream in streams.iter().filter_map(Weak::upgrade) {
        _ = stream.shutdown(Shutdown::Both);
    }
}

fn serve_connection(mut stream: &TcpStream, connection: usize, handler: &Handler) -> io::Result<()> {
    let mut reader = BufReader::new(stream);
    while let Some(request) = Request::read(&mut reader, connection) {
        let reply = handler(&request);
        if reply.status != 0 {
            stream.write_all(&reply.encode(&request.method))?;
        }
        match reply.after {
            After::KeepAlive => {}
            After::Close => break,
            After::Reset => return Ok(rustix::net::sockopt::set_socket_linger(stream, Some(Duration::ZERO))?),
            After::Stall => return io::copy(&mut reader, &mut io::sink()).map(drop),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn send(server: &Server) -> TcpStream {
        let mut stream = TcpStream::connect(server.address).unwrap();
        stream.write_all(b"GET / HTTP/1.1\r\n\r\n").unwrap();
        stream
    }

    #[test]
    fn reset_differs_from_close() {
        for (after, expected) in [(After::Close, Ok(0)), (After::Reset, Err(io::ErrorKind::ConnectionReset))] {
            let server = Server::start(move |_| Reply::none(after));
            assert_eq!(send(&server).read_to_end(&mut Vec::new()).map_err(|error| error.kind()), expected);
        }
    }

    #[test]
    fn dropping_the_server_ends_a_stalled_connection() {
        let server = Server::start(|_| Reply::new(200, "body").then(After::Stall));
        let mut stream = send(&server);
        stream.read_exact(&mut [0]).unwrap();
        drop(server);
        assert!(io::read_to_string(stream).unwrap().ends_with("content-length: 4\r\n\r\nbody"));
    }
}
