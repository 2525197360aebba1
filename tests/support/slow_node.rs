//! A fake server that accepts a connection at once, and replies late.

use std::io;
use std::net::TcpStream;
use std::thread;
use std::time::Duration;

/// Longer than a check before a start waits for a machine that is down.
const DELAY: Duration = Duration::from_secs(3);

pub fn late(handle: fn(TcpStream) -> io::Result<()>) -> impl Fn(TcpStream) -> io::Result<()> {
    after(DELAY, handle)
}

/// Each connection has a thread, so that the delays do not add up.
pub fn after(delay: Duration, handle: fn(TcpStream) -> io::Result<()>) -> impl Fn(TcpStream) -> io::Result<()> {
    move |stream| {
        let reply = move || {
            thread::sleep(delay);
            handle(stream)
        };
        thread::Builder::new().spawn(reply).map(drop)
    }
}
