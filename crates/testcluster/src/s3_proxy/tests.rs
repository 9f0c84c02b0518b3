//! Tests the proxy in front of a server that echoes request bodies.

use std::io::{BufReader, Read as _, Write as _};

use super::http::Head;
use super::*;

/// Serves one connection, responding to each request with its body.
fn echo(listener: &TcpListener) {
    let (stream, _) = listener.accept().unwrap();
    let mut socket = BufReader::new(&stream);
    while let Ok(head) = Head::read(&mut socket) {
        let mut body = vec![0; head.content_length];
        socket.read_exact(&mut body).unwrap();
        let head = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n", body.len());
        (&stream).write_all(&[head.as_bytes(), &body].concat()).unwrap();
    }
}

/// Returns the status of the response, and as much of its body as arrives.
fn put(mut stream: &TcpStream, path: &str, body: &[u8]) -> (String, Vec<u8>) {
    write!(stream, "PUT {path} HTTP/1.1\r\nContent-Length: {}\r\n\r\n", body.len()).unwrap();
    stream.write_all(body).unwrap();
    let (mut socket, mut received) = (BufReader::new(stream), Vec::new());
    let head = Head::read(&mut socket).unwrap();
    socket.take(head.content_length as u64).read_to_end(&mut received).unwrap();
    (head.text.split(' ').nth(1).unwrap().to_owned(), received)
}

#[test]
fn relays_bodies_and_injects_faults_on_one_connection() {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let proxy = S3Proxy::start(&listener.local_addr().unwrap().to_string()).unwrap();
    let server = thread::spawn(move || echo(&listener));
    let (paused, pauses) = std::sync::mpsc::channel();
    proxy.set_delays(Delays::cloud(Duration::from_millis(1)));
    proxy.set_faults(move |request| match request.path.as_str() {
        "/fault/503" => Some(Fault::SlowDown),
        "/fault/429" => Some(Fault::TooManyRequests),
        "/fault/truncate" => Some(Fault::Truncate),
        "/fault/pause" => {
            let paused = paused.clone();
            Some(Fault::Pause(Box::new(move || paused.send(()).unwrap())))
        }
        _other => None,
    });

    let client = TcpStream::connect(proxy.address()).unwrap();
    let large = b"0123456789a".repeat(300_000);
    assert_eq!(put(&client, "/empty", b""), ("200".to_owned(), Vec::new()));
    assert!(put(&client, "/large", &large).1 == large);
    assert_eq!(put(&client, "/fault/503", b"body").0, "503");
    assert_eq!(put(&client, "/fault/429?query", b"body").0, "429");
    assert_eq!(put(&client, "/fault/pause", b"body").1, b"body");
    assert_eq!(pauses.try_iter().count(), 1);
    assert_eq!(put(&client, "/fault/truncate", b"body").1, b"bo");
    server.join().unwrap();

    let traffic = proxy.take_traffic();
    assert_eq!((traffic.requests.len(), traffic.count(RequestKind::Put, "/fault/")), (6, 4));
    assert_eq!((traffic.bytes, traffic.peak_concurrency), (3_300_006, 1));
}

#[test]
fn time_to_first_byte_is_log_normal() {
    let (delays, mut rng) = (Delays::cloud(Duration::from_millis(100)), Rng::new(SEED));
    let mut times: Vec<_> = (0..10_000).map(|_| delays.first_byte(&mut rng).as_millis()).collect();
    times.sort_unstable();
    assert!((95..105).contains(&times[5_000]), "the median is {} ms", times[5_000]);
    assert!((290..350).contains(&times[9_900]), "the p99 is {} ms", times[9_900]);
}
