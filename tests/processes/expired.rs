//! `client::zookeeper::fence` on the wire: the packets that a broker receives in place of its ZooKeeper.

use std::future::Future;

use kafka_node::client::zookeeper::fence::report_expired_session;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// Runs `talk` while the process `broker` is answered at this address, which only one test uses.
fn beside_answers<T>(address: &str, broker: u32, talk: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
        tokio::select! {
            error = report_expired_session(address, None, broker as i32) => panic!("{error}"),
            said = talk => said,
        }
    })
}

async fn dial(address: &str) -> TcpStream {
    loop {
        match TcpStream::connect(address).await {
            Ok(stream) => return stream,
            Err(_) => tokio::task::yield_now().await, // it does not listen yet
        }
    }
}

/// The reply to a packet; `None` if the connection is closed without one.
async fn ask(stream: &mut TcpStream, packet: &[u8]) -> Option<Vec<u8>> {
    stream.write_all(&[&(packet.len() as u32).to_be_bytes(), packet].concat()).await.ok()?;
    let mut reply = vec![0; stream.read_u32().await.ok()? as usize];
    stream.read_exact(&mut reply).await.ok()?;
    Some(reply)
}

fn connect(session: i64) -> Vec<u8> {
    let (protocol, zxid, timeout) = (0i32.to_be_bytes(), 77i64.to_be_bytes(), 18_000i32.to_be_bytes());
    [&protocol[..], &zxid, &timeout, &session.to_be_bytes(), &16i32.to_be_bytes(), &[9; 16], &[0]].concat()
}

#[test]
fn the_old_session_has_expired_and_a_new_one_finds_nothing_and_changes_nothing() {
    let address = "127.0.46.1:2181";
    beside_answers(address, std::process::id(), async {
        let mut stream = dial(address).await;
        let expired = [&[0; 19][..], &[16], &[0; 17]].concat();
        assert_eq!(ask(&mut stream, &connect(0x1000_0001)).await, Some(expired));
        assert_eq!(stream.read(&mut [0]).await.unwrap(), 0, "the connection ends");

        let mut stream = dial(address).await;
        let begins = [&[0, 0, 0, 0, 0, 0, 0x46, 0x50, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 16][..], &[0; 17]].concat();
        assert_eq!(ask(&mut stream, &connect(0)).await, Some(begins));
        let (reads, writes) = ([3, 4, 6, 8, 9, 12], [1, 2, 5, 7, 13, 14, 15, 16, 19, 20, 21, 22, 999, -10, i32::MIN]);
        let kinds = reads.map(|kind| (kind, -101)).into_iter().chain(writes.map(|kind| (kind, -102)));
        for (kind, error) in kinds.chain([(11, 0), (100, 0), (101, 0), (-11, 0)]) {
            let request = [&[0, 0, 1, 2][..], &i32::to_be_bytes(kind), b"\0\0\0\x01/"].concat();
            let reply = [&[0, 0, 1, 2][..], &[0; 8], &i32::to_be_bytes(error)].concat();
            assert_eq!(ask(&mut stream, &request).await, Some(reply), "kind {kind}");
        }
        assert_eq!(stream.read(&mut [0]).await.unwrap(), 0, "a closed session ends the connection");
    });
}

#[test]
fn garbage_and_strangers_are_not_answered() {
    let address = "127.0.46.2:2181";
    beside_answers(address, std::process::id(), async {
        for garbage in [&connect(0)[..23], b"", &[0; 2 << 20]] {
            assert_eq!(ask(&mut dial(address).await, garbage).await, None);
        }
        let mut stream = dial(address).await;
        assert!(ask(&mut stream, &connect(0)).await.is_some());
        assert_eq!(ask(&mut stream, &[0; 7]).await, None);
    });
    let address = "127.0.46.3:2181";
    beside_answers(address, 1, async {
        assert_eq!(ask(&mut dial(address).await, &connect(7)).await, None);
    });
}
