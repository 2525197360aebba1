//! What the commands that judge a cluster say about controllers that each lead a quorum of their own.

use std::fs;
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::{Command, Stdio};
use std::thread;

/// Replies to each request as to DescribeQuorum v1: the controller `id` leads, and is the only voter.
pub fn lead_alone(stream: TcpStream, id: i32) -> io::Result<()> {
    describe_quorum(stream, id, 0)
}

/// The same for a controller that does not lead.
pub fn follow(stream: TcpStream) -> io::Result<()> {
    const NOT_LEADER_OR_FOLLOWER: u8 = 6;
    describe_quorum(stream, -1, NOT_LEADER_OR_FOLLOWER)
}

fn describe_quorum(mut stream: TcpStream, id: i32, error: u8) -> io::Result<()> {
    loop {
        let mut length = [0; 4];
        stream.read_exact(&mut length)?;
        let mut request = vec![0; u32::from_be_bytes(length) as usize];
        stream.read_exact(&mut request)?;
        // Index and error, leader, epoch, high watermark; then the voter with its offset and two times.
        let partition =
            [&[0, 0, 0, 0, 0, error][..], &id.to_be_bytes(), &1_i32.to_be_bytes(), &17_i64.to_be_bytes()].concat();
        let voter = [&id.to_be_bytes()[..], &[17_i64, 5, 5].map(i64::to_be_bytes).concat()].concat();
        let reply =
            [&request[4..8], b"\0\0\0\x02\x13__cluster_metadata\x02", &partition, &[2], &voter, &[0, 1, 0, 0, 0]]
                .concat();
        stream.write_all(&[&(reply.len() as u32).to_be_bytes()[..], &reply].concat())?;
    }
}

#[test]
fn separate_quorums_are_neither_healthy_nor_safe_to_restart() {
    let dir = tempfile::tempdir().expect("a directory");
    let at = dir.path().display();
    let mut text = format!(
        "cluster.id = 'MkU3OEVBNTcwNTJENDM2Qg'\ncontroller.port = 19093\nkafka.port = 19092\nkafka.advertised = 'address'\n\
         [paths]\nruntime_dir = '{at}/run'\nstate_dir = '{at}/state'\nallow_temporary = true\n"
    );
    for number in 1..=3 {
        let address = format!("127.0.141.{number}");
        let listener = TcpListener::bind((address.as_str(), 19093)).expect("a free port");
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                thread::spawn(move || lead_alone(stream, 1000 + number));
            }
        });
        text += &format!("[[node]]\nname = 'n{number}'\nid = {number}\naddress = '{address}'\n");
    }
    let file = dir.path().join("kafka-node.toml");
    fs::write(&file, text).expect("written");
    // Each command waits some seconds for the brokers, so all run at once.
    let start = |line: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_kafka-node"));
        command.args(line.split(' ')).env_clear().env("KAFKA_NODE_CONFIG", &file).env("KAFKA_NODE_NAME", "n1");
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("the binary runs")
    };
    for child in ["status --cluster", "can-reboot", "roll restart"].map(start) {
        let output = child.wait_with_output().expect("it exits");
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert!(output.status.code() == Some(1) && text.contains("quorum-separate: n1, n2, n3 each lead"), "{text}");
    }
}
