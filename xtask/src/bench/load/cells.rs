//! The cells of the load benchmark, and the measurement of one. Each differs from the main one in one thing.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use super::network;
use super::pair::Pair;
use crate::bench::Figures;
use crate::bench::java_clients::JavaClients;
use crate::bench::relay::Relay;
use crate::task::check_interrupt;

#[derive(Debug, Clone, Copy)]
pub struct Cell {
    pub name: &'static str,
    pub has_tls: bool,
    round_trip: Duration,
    partitions: u32,
    /// `batch.size`.
    batch: u32,
    /// `linux`, or the `default` of Kafka's clients.
    client_buffers: &'static str,
    stalled_consumers: u32,
    /// How long the producer writes at full speed. Linux begins to write to the disk after 30 s.
    seconds: u32,
}

const MAIN: Cell = Cell {
    name: "main",
    has_tls: false,
    round_trip: Duration::from_millis(2),
    partitions: 6,
    batch: 256 << 10,
    client_buffers: "linux",
    stalled_consumers: 0,
    seconds: 60,
};
const SHORT: Cell = Cell { seconds: 3, ..MAIN };

/// The main one comes first, so that the JIT has done its work before the short ones.
pub const CELLS: [Cell; 8] = [
    MAIN,
    Cell { name: "near", round_trip: Duration::from_micros(200), ..SHORT },
    Cell { name: "far", round_trip: Duration::from_millis(10), ..SHORT },
    Cell { name: "client-defaults", batch: 16 << 10, client_buffers: "default", ..SHORT },
    Cell { name: "one-partition", partitions: 1, ..SHORT },
    Cell { name: "48-partitions", partitions: 48, ..SHORT },
    Cell { name: "stalled-consumers", stalled_consumers: 200, ..SHORT },
    Cell { name: "tls", has_tls: true, ..SHORT },
];

/// One side, while it runs.
pub struct Run<'a> {
    pub network: &'a Relay,
    pub pair: &'a Pair,
    pub clients: JavaClients,
}

impl Run<'_> {
    /// Lets the JIT compile the brokers and the clients. A near network gives both sides the same work.
    pub fn warm_up(&mut self) -> Result<()> {
        self.create(&Cell { round_trip: Duration::ZERO, batch: 64 << 10, ..MAIN })?;
        ["write 8", "read 1", "steady 1"].iter().try_for_each(|command| self.ask(command).map(drop))
    }

    pub fn measure(&mut self, cell: &Cell) -> Result<Figures> {
        self.create(cell)?;
        let mut figures = Vec::new();
        if cell.stalled_consumers > 0 {
            self.network.set_round_trip(Duration::from_micros(200))?;
            self.ask("write 1")?;
            self.ask(&format!("stall {}", cell.stalled_consumers))?;
            self.network.set_round_trip(cell.round_trip)?;
            figures.push(("memory of the sockets, MB", network::socket_memory()? / 1e6));
        }
        figures.push(("99.9th percentile, ms", self.ask("steady 2")?));
        let (cpu, began) = (self.pair.cpu(), Instant::now());
        let writes = self.ask(&format!("write {}", cell.seconds))?;
        let gigabytes = writes * began.elapsed().as_secs_f64() / 1000.0;
        figures.push(("writes, MB/s", writes));
        figures.push(("CPU of the nodes, s per GB", (self.pair.cpu() - cpu) / gigabytes));
        if cell.stalled_consumers == 0 {
            figures.push(("reads, MB/s", self.ask("read 1")?));
            figures.push(("catch-up, MB/s", self.ask("catch-up 2")?));
        }
        Ok(figures)
    }

    fn create(&mut self, cell: &Cell) -> Result<()> {
        self.network.set_round_trip(cell.round_trip)?;
        self.ask(&format!("create {} {} {}", cell.partitions, cell.batch, cell.client_buffers)).map(drop)
    }

    fn ask(&mut self, command: &str) -> Result<f64> {
        check_interrupt()?;
        self.clients.ask(command)?.trim().parse().with_context(|| format!("read the reply to {command}"))
    }
}
