//! One standalone ZooKeeper for all tests of this binary, with a chroot for each test, and sessions that act as
//! brokers. Tests that must kill a ZooKeeper can start their own. When the test process ends for any reason, so does
//! the server (`server_jvm`).

use std::future::Future;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::process::Child;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use kafka_node::client::zookeeper::session::ZooKeeperSession;
use kafka_node::cluster::store::{Signer, Store};
use kafka_node::model::SessionId;
use zookeeper_client::{Acls, Client, CreateMode, Stat};

use crate::{budget, server_jvm};

/// The limit of waits, and of requests that must succeed.
pub const LIMIT: Duration = Duration::from_secs(20);
pub const IDS: &str = "/brokers/ids";
pub const REGISTRATION: &str = "/brokers/ids/1";
pub const CONTROLLER: &str = "/controller";
pub const CONTROLLER_EPOCH: &str = "/controller_epoch";
/// The registration data of the fake broker.
pub const DATA: &[u8] = br#"{"endpoints":["PLAINTEXT://127.0.50.1:9092"],"version":4}"#;

struct Server {
    address: SocketAddr,
    _shell: Child,
}

/// The address of the server, which starts at the first call.
fn server() -> SocketAddr {
    static SERVER: OnceLock<Server> = OnceLock::new();
    budget::take(1, 1);
    SERVER
        .get_or_init(|| {
            let dir =
                tempfile::Builder::new().prefix("kafka-node-test-").tempdir().expect("a temporary directory").keep();
            start(&dir, true, free_address())
        })
        .address
}

fn free_address() -> SocketAddr {
    let free = TcpListener::bind("127.0.50.1:0").expect("a free port");
    free.local_addr().expect("its number")
}

/// A server for a single test, which can be killed and restarted.
pub struct Mortal {
    pub address: SocketAddr,
    dir: tempfile::TempDir,
    running: Option<Server>,
}

impl Mortal {
    pub fn new() -> Mortal {
        budget::take(1, 5);
        let dir = tempfile::Builder::new().prefix("kafka-node-test-").tempdir().expect("a temporary directory");
        let address = free_address();
        let running = Some(start(dir.path(), false, address));
        Mortal { address, dir, running }
    }

    /// Kills the server and restarts it with its data.
    pub fn restart(&mut self) {
        self.kill();
        self.running = Some(start(self.dir.path(), false, self.address));
    }

    /// Like [`Mortal::restart`], but without its data.
    pub fn forget_all(&mut self) {
        self.kill();
        std::fs::remove_dir_all(self.dir.path().join("version-2")).expect("its data");
        self.running = Some(start(self.dir.path(), false, self.address));
    }

    fn kill(&mut self) {
        if let Some(Server { _shell: mut shell, .. }) = self.running.take() {
            drop(shell.stdin.take());
            shell.wait().expect("the shell ends");
        }
    }
}

impl Drop for Mortal {
    fn drop(&mut self) {
        self.kill();
    }
}

fn start(dir: &Path, removes: bool, address: SocketAddr) -> Server {
    let file = dir.join("zoo.cfg");
    let text = format!(
        "dataDir={}\nclientPort={}\nclientPortAddress={}\nadmin.enableServer=false\nmaxClientCnxns=0\n",
        dir.display(),
        address.port(),
        address.ip()
    );
    std::fs::write(&file, text).expect("zoo.cfg");
    let options = ["-Xmx64m", "-Dzookeeper.forceSync=no"];
    let main = ["org.apache.zookeeper.server.ZooKeeperServerMain", &file.display().to_string()];
    let shell = server_jvm::start((dir, removes), "zookeeper", &options, &main, || serves(address));
    Server { address, _shell: shell }
}

fn serves(address: SocketAddr) -> bool {
    let ask = || -> std::io::Result<String> {
        let mut stream = TcpStream::connect(address)?;
        // If another process has taken the port meanwhile, it may never respond.
        stream.set_read_timeout(Some(Duration::from_secs(2)))?;
        stream.write_all(b"srvr")?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer)?;
        Ok(answer)
    };
    ask().is_ok_and(|answer| answer.contains("Mode: standalone"))
}

/// A chroot on the server with Kafka's znodes, and a session that checks and changes them.
pub struct Room {
    /// The address without the chroot.
    pub server: SocketAddr,
    pub chroot: String,
    pub hand: Client,
}

impl Room {
    /// `name` must be unique among the tests.
    pub async fn new(name: &str) -> Room {
        let (server, chroot) = (server(), format!("/{name}"));
        let outside = Client::connect(&server.to_string()).await.expect("a session");
        outside.create(&chroot, b"", &CreateMode::Persistent.with_acls(Acls::anyone_all())).await.expect("the chroot");
        let hand = outside.chroot(&chroot).expect("the chroot");
        hand.mkdir(IDS, &CreateMode::Persistent.with_acls(Acls::anyone_all())).await.expect("/brokers/ids");
        let epoch = CreateMode::Persistent.with_acls(Acls::anyone_all());
        hand.create(CONTROLLER_EPOCH, b"1", &epoch).await.expect("/controller_epoch");
        Room { server, chroot, hand }
    }

    /// The connect string for a [`ZooKeeperSession`].
    pub fn connect_string(&self) -> String {
        format!("{}{}", self.server, self.chroot)
    }

    /// The session under test, without a proxy.
    pub fn session(&self) -> ZooKeeperSession {
        ZooKeeperSession::new(self.connect_string())
    }

    pub fn store(&self) -> Store {
        store(self.connect_string())
    }

    pub async fn broker(&self) -> Broker {
        Broker(Client::connect(&self.connect_string()).await.expect("a broker's session"))
    }

    pub async fn stat(&self, path: &str) -> Option<Stat> {
        self.hand.check_stat(path).await.expect("a look")
    }

    /// The owner of the ephemeral node at `path`.
    pub async fn owner(&self, path: &str) -> Option<SessionId> {
        self.stat(path).await.map(|stat| SessionId(stat.ephemeral_owner))
    }
}

/// A session that acts as a broker.
pub struct Broker(pub Client);

impl Broker {
    pub fn session(&self) -> SessionId {
        SessionId(self.0.session_id().0)
    }

    /// Registers like `KafkaZkClient.CheckedEphemeral` of 2.6.0: the node is created empty and written in the same
    /// transaction.
    pub async fn register(&self) {
        let mut registering = self.0.new_multi_writer();
        let options = CreateMode::Ephemeral.with_acls(Acls::anyone_all());
        registering.add_create(REGISTRATION, b"", &options).expect("a path");
        registering.add_set_data(REGISTRATION, DATA, Some(0)).expect("a path");
        registering.commit().await.expect("a registration");
    }

    /// Becomes the controller like `KafkaZkClient.registerControllerAndIncrementControllerEpoch` of 2.6.0.
    pub async fn lead(&self) {
        let mut election = self.0.new_multi_writer();
        election.add_create(CONTROLLER, b"1", &CreateMode::Ephemeral.with_acls(Acls::anyone_all())).expect("a path");
        election.add_set_data(CONTROLLER_EPOCH, b"2", None).expect("a path");
        election.commit().await.expect("an election");
    }
}

/// Waits until the condition `fact` is true.
pub async fn until<F: Future<Output = bool>>(what: &str, fact: impl Fn() -> F) {
    let begin = Instant::now();
    while !fact().await {
        assert!(begin.elapsed() < LIMIT, "not in {LIMIT:?}: {what}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// The store for shared data in the ensemble of these servers.
pub fn store(servers: String) -> Store {
    store_in(Arc::new(ZooKeeperSession::new(servers)))
}

pub fn store_in(session: Arc<ZooKeeperSession>) -> Store {
    Store::in_session(session, Signer::of(&crate::keyed::config("node = [{ name = 'n', id = 1 }]", "n")))
}
