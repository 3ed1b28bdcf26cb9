//! A TCP connection with little bandwidth.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread;
use std::time::Duration;

/// Stands between clients and a server, and limits how fast each connection receives.
#[derive(Debug)]
pub struct SlowLink {
    address: SocketAddr,
    /// 0 means no limit.
    bytes_per_second: Arc<AtomicU32>,
}

impl SlowLink {
    /// A link to the server at the `http://` URL. It starts without a limit.
    pub fn before(url: &str) -> Self {
        let server = url.strip_prefix("http://").expect("an http URL").to_owned();
        let listener = TcpListener::bind("127.0.0.1:0").expect("loopback has a free port");
        let address = listener.local_addr().expect("a bound socket has an address");
        let bytes_per_second = Arc::new(AtomicU32::new(0));
        let limit = Arc::clone(&bytes_per_second);
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                // If the server is down, the client's connection is closed.
                let Ok(server) = TcpStream::connect(&server) else { continue };
                relay(&client, &server, Arc::default());
                relay(&server, &client, Arc::clone(&limit));
            }
        });
        Self { address, bytes_per_second }
    }

    /// Where clients find it.
    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Sets or removes the limit, also of open connections.
    pub fn limit(&self, bytes_per_second: Option<u32>) {
        self.bytes_per_second.store(bytes_per_second.unwrap_or(0), Ordering::Relaxed);
    }
}

/// Copies one direction in a thread, until either side hangs up.
fn relay(from: &TcpStream, to: &TcpStream, limit: Arc<AtomicU32>) {
    let [mut from, mut to] = [from, to].map(|it| it.try_clone().expect("a socket can be cloned"));
    thread::spawn(move || -> io::Result<()> {
        to.set_nodelay(true)?;
        let mut buffer = [0; 4096];
        while let Ok(read @ 1..) = from.read(&mut buffer) {
            to.write_all(&buffer[..read])?;
            let bytes = Duration::from_secs(read as u64);
            thread::sleep(bytes.checked_div(limit.load(Ordering::Relaxed)).unwrap_or_default());
        }
        to.shutdown(Shutdown::Both)
    });
}
