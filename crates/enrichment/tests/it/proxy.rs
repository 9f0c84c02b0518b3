//! A TCP proxy that can cut the connection in the middle of a response.

use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering},
    },
};

use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    task::JoinSet,
};

pub(crate) struct Proxy {
    pub(crate) address: SocketAddr,
    /// Number of response bytes to forward before cutting. `u64::MAX` means no limit.
    byte_limit: Arc<AtomicU64>,
    pub(crate) connections: Arc<AtomicUsize>,
    _tasks: JoinSet<()>,
}

impl Proxy {
    pub(crate) async fn start(server: String) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let (byte_limit, connections) = (Arc::new(AtomicU64::new(u64::MAX)), Arc::new(AtomicUsize::new(0)));
        let mut tasks = JoinSet::new();
        let (limit, count) = (Arc::clone(&byte_limit), Arc::clone(&connections));
        tasks.spawn(async move {
            let mut forwarders = JoinSet::new();
            loop {
                let (client, _) = listener.accept().await.unwrap();
                count.fetch_add(1, Ordering::Relaxed);
                let server = TcpStream::connect(&server).await.unwrap();
                forwarders.spawn(forward(client, server, Arc::clone(&limit)));
            }
        });
        Self { address, byte_limit, connections, _tasks: tasks }
    }

    /// Cuts the connection after this many response bytes, counted across all connections.
    pub(crate) fn cut_after(&self, bytes: u64) {
        self.byte_limit.store(bytes, Ordering::Relaxed);
    }

    pub(crate) fn restore(&self) {
        self.cut_after(u64::MAX);
    }
}

async fn forward(client: TcpStream, server: TcpStream, byte_limit: Arc<AtomicU64>) {
    let (mut from_client, mut to_client) = client.into_split();
    let (mut from_server, mut to_server) = server.into_split();
    let requests = async {
        let _ = tokio::io::copy(&mut from_client, &mut to_server).await;
    };
    let responses = async {
        let mut buffer = vec![0; 64 << 10];
        while let Ok(read @ 1..) = from_server.read(&mut buffer).await {
            let remaining = byte_limit.load(Ordering::Relaxed);
            let forwarded = read.min(usize::try_from(remaining).unwrap_or(usize::MAX));
            if remaining != u64::MAX {
                byte_limit.fetch_sub(forwarded as u64, Ordering::Relaxed);
            }
            if to_client.write_all(&buffer[..forwarded]).await.is_err() || forwarded < read {
                return;
            }
        }
    };
    tokio::select! {
        () = requests => {}
        () = responses => {}
    }
}
