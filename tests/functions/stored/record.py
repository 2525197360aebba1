#!/usr/bin/env python3
"""Runs a small node of a released kafka-node, gives it the commands that store something, and saves what it has stored.

Needs root, unshare and ip. The node gets its own network, host name, processes and mounts, so it uses the default paths
and changes nothing on this machine. README.md describes the result.
"""

import argparse
import contextlib
import itertools
import json
import os
import re
import shutil
import signal
import socket
import struct
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

NODE = "kafkanode1"
ADDRESS = "127.0.0.11"
ETC = Path("/etc/kafka-node")
STATE = Path("/var/lib/kafka-node")
DATA = Path("/srv")
SMALL_DISK = DATA / "small"
# What only a JVM or a person reads.
NOT_READ = re.compile(r"(gc|hs_err|safepoint).*\.log.*|.*\.(hprof|jsa)")
# The fields whose values choose a variant or a format.
TAGS = {"v", "is", "kind", "cause", "action"}
LIMIT_SECONDS = 900

Record = dict[str, Any]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=Path, help="the released kafka-node")
    parser.add_argument("quorum", choices=["kraft", "zookeeper"])
    parser.add_argument("--java", type=Path, required=True, help="a Java that runs both releases of Kafka")
    parser.add_argument("--kafka", type=Path, required=True, help="a directory kafka-VERSION")
    parser.add_argument("--upgrade-to", type=Path, help="a later kafka-VERSION")
    parser.add_argument(
        "--change",
        choices=["setting", "temporary", "securing", "passwords"],
        help="what apply does: change a setting with or without a restart, secure an open node, or replace passwords",
    )
    parser.add_argument("--lost-quorum", action="store_true", help="lose the metadata, and recover it from the backup")
    parser.add_argument("--full-disk", action="store_true", help="fill a disk, and rescue it; only with ZooKeeper")
    parser.add_argument("--pauses", action="store_true", help="add a broker, and let long work pause after one node")
    parser.add_argument("--together", action="store_true", help="add three brokers, of which two restart at once")
    parser.add_argument("--scratch", type=Path, help=argparse.SUPPRESS)
    args = parser.parse_args()
    if args.scratch:
        isolate(args)
        record(args)
        return
    with tempfile.TemporaryDirectory() as scratch:
        # The kernel ends all processes of the namespace with its first one, also after a failure.
        unshare = ["unshare", "--net", "--uts", "--mount", "--pid", "--mount-proc", "--kill-child"]
        sys.exit(subprocess.call([*unshare, sys.executable, *sys.argv, "--scratch", scratch]))


def further_brokers(args: argparse.Namespace) -> range:
    """Their ids. Two brokers go down together only if they share no partition, and kafka-node's topics are on three."""
    if args.together:
        return range(2, 5)
    return range(2, 3 if args.pauses else 2)


def name_of(node_id: int) -> str:
    return f"kafkanode{node_id}"


def address_of(node_id: int) -> str:
    return f"127.0.0.1{node_id}"


def isolate(args: argparse.Namespace) -> None:
    """Makes the namespaces look like a new machine."""

    def run(*words: object) -> None:
        subprocess.run([str(word) for word in words], check=True)

    def folder(name: str) -> Path:
        (args.scratch / name).mkdir(parents=True)
        return args.scratch / name

    run("ip", "link", "set", "lo", "up")
    socket.sethostname(NODE)
    layers = f"lowerdir=/etc,upperdir={folder('etc')},workdir={folder('work')}"
    run("mount", "-t", "overlay", "-o", layers, "etc", "/etc")
    for home in filter(None, [args.kafka, args.upgrade_to]):
        run("mount", "--bind", "-o", "ro", home, folder(f"opt/{home.name}"))
    run("mount", "--bind", "-o", "ro", args.java, folder("opt/java"))
    # Python loads some of its modules only at their first use.
    if (python := Path(sys.base_prefix).resolve()).is_relative_to("/opt"):
        run("mount", "--bind", "-o", "ro", python, folder(str(python.relative_to("/"))))
    shutil.copy(args.program, args.scratch / "opt/kafka-node")
    (args.scratch / "opt/kafka").symlink_to(args.kafka.name)
    run("mount", "--rbind", args.scratch / "opt", "/opt")
    for top in ["srv", "run", "var/lib", "var/cache"]:
        run("mount", "--bind", folder(top), f"/{top}")
    for path in [ETC / "conf.d", STATE, "/run/kafka-node", "/var/cache/kafka-node", DATA / "kafka", DATA / "quorum"]:
        os.makedirs(path, exist_ok=True)
    if args.full_disk:
        SMALL_DISK.mkdir()
        run("mount", "-t", "tmpfs", "-o", "size=400m", "small", SMALL_DISK)
        (SMALL_DISK / "kafka").mkdir()
    hosts = "127.0.0.1 localhost" + "".join(f"\n{address_of(it)} {name_of(it)}" for it in [1, *further_brokers(args)])
    for name, text in [("machine-id", "0123456789abcdef" * 2), ("hosts", hosts)]:
        Path("/etc", name).unlink(missing_ok=True)
        Path("/etc", name).write_text(text + "\n")


def configuration(args: argparse.Namespace, release: tuple[int, ...]) -> str:
    jvm = 'jvm_options = ["-XX:TieredStopAtLevel=1"]'
    member = f'data_dir = "{DATA}/quorum"\nheap = "128m"\n{jvm}'
    lines = ['[cluster]\nname = "recorded"']
    log_dirs = [f"{DATA}/kafka", *([f"{SMALL_DISK}/kafka"] if args.full_disk else [])]
    if args.quorum == "kraft":
        # Without records of an idle controller, the backup stays small.
        lines += ['id = "cmVjb3JkZWQtY2x1c3Rlcg"', f"[controller]\n{member}"]
        lines += ['[controller.properties]\n"metadata.max.idle.interval.ms" = 0']
    else:
        # The documents are read from the transaction logs, so none may be deleted.
        lines += [f"[zookeeper]\n{member}", '[zookeeper.properties]\n"autopurge.snapRetainCount" = 100']
    lines += [
        f'[[node]]\nname = "{NODE}"\nid = 1\naddress = "{ADDRESS}"\nbind = "{ADDRESS}"',
        '[java]\nhome = "/opt/java"',
        f'[kafka]\nlog_dirs = {json.dumps(log_dirs)}\nheap = "256m"\n{jvm}',
        '[kafka.properties]\n"log.cleaner.dedupe.buffer.size" = 2097152',
        '[reboot]\nsettle = "1s"',
    ]
    for node_id in further_brokers(args):
        name, address = name_of(node_id), address_of(node_id)
        lines += [f'[[node]]\nname = "{name}"\nid = {node_id}\naddress = "{address}"\nbind = "{address}"']
        lines += ['roles = ["kafka"]']
    listen = "{address}" if further_brokers(args) else ADDRESS
    lines += [f'[http]\nlisten = "{listen}:9645"']
    if release >= (0, 4):
        lines += ["[setup]\nautomatic = false"]
    if release >= (0, 6):
        lines += ['[disks]\nreserve = "16m"']
    return "\n".join(lines) + "\n"


def command(*words: str) -> str:
    print(time.strftime("%T"), "kafka-node", *words, flush=True)
    done = subprocess.run(["/opt/kafka-node", *words], capture_output=True, text=True, timeout=LIMIT_SECONDS, cwd="/")
    # 75: the work waits for an operator.
    if done.returncode not in (0, 75):
        sys.exit(f"exit code {done.returncode}\n{done.stdout}{done.stderr}")
    print(done.stdout + done.stderr, flush=True)
    return done.stdout


def wait_for(what: str, is_true: Callable[[], bool]) -> None:
    end = time.monotonic() + LIMIT_SECONDS
    while not is_true():
        if time.monotonic() > end:
            sys.exit(f"waited in vain for {what}")
        time.sleep(0.5)


def is_ready() -> bool:
    try:
        urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{ADDRESS}:9645/readyz", timeout=5)
    except OSError:
        return False
    return True


def start() -> subprocess.Popen[bytes]:
    return subprocess.Popen(["/opt/kafka-node", "run"], cwd="/", env={"PATH": "/usr/sbin:/usr/bin:/sbin:/bin"})


def start_broker(node_id: int, scratch: Path) -> None:
    """It has directories of its own at the same paths, and ends with the namespace."""
    steps = [f"hostname {name_of(node_id)}"]
    for path in [STATE, "/run/kafka-node", DATA / "kafka"]:
        steps += [f"mount --bind {tempfile.mkdtemp(dir=scratch)} {path}"]
    subprocess.Popen(["unshare", "--mount", "--uts", "sh", "-ec", "; ".join([*steps, "exec /opt/kafka-node run"])])


def record(args: argparse.Namespace) -> None:
    version = command("--version").split()[1]
    release = tuple(map(int, version.split(".")))
    out = args.scratch / "out"
    out.mkdir()
    (ETC / "kafka-node.toml").write_text(configuration(args, release))
    if release > (0, 7, 0):
        command("key", "create")
    if args.change in ("securing", "passwords"):
        command("cert", "create")
    if args.change == "passwords":
        (ETC / "conf.d/security.toml").write_text("[security]\nenabled = true\n")

    node = start()
    for node_id in further_brokers(args):
        if node_id == 4 and args.quorum == "kraft":
            # So it gets no replica, and the first node, from whose disk the documents are read, gets all.
            wait_for("the topics", lambda: any(DATA.glob("kafka/__kafka_node_presence-*")))
        start_broker(node_id, args.scratch)
    wait_for("the start", lambda: node.poll() is not None or is_ready())
    if node.poll() is not None:
        sys.exit("the node has not started")
    if release >= (0, 5):
        command("backup", str(out / "backup.tar"))
    if args.lost_quorum:
        node = lose_quorum(node, out)
    operate(args, release, out)
    # The record of the runs is empty after a stop, so the files of the running node win.
    copy_new(STATE, out / "state")
    command("stop", "--cluster", "--because", "recorded stop", "--yes")
    node.wait(LIMIT_SECONDS)
    copy_new(STATE, out / "state")
    thin_history(out / "state/history")
    copy_new(ETC, out / "etc")
    save(out / "documents.jsonl", thinned(documents(args.quorum)))
    target = Path(__file__).resolve().parent / f"{version}-{args.quorum}"
    shutil.rmtree(target, ignore_errors=True)
    copy_new(out, target)  # without the modes: a user without rights runs the test


def operate(args: argparse.Namespace, release: tuple[int, ...], out: Path) -> None:
    def settle() -> None:
        wait_for("a free lock", lambda: is_ready() and not latest(args.quorum, "lock").get("holders"))
        # In a topic, a presence from before a restart says nothing. A znode is written only when it changes.
        since = time.time() * 1000 if args.quorum == "kraft" else 0
        for name in map(name_of, [1, *further_brokers(args)]):
            wait_for(f"the presence of {name}", lambda: is_well(args.quorum, name, since))

    def finish(work: str, *words: str) -> None:
        """Runs long work to its end. Securing stays unfinished: it waits for an operator to close the old ports."""

        def is_done() -> bool:
            document = latest(args.quorum, work)
            state = (document.get("upgrade") or document.get("change") or document)["state"]["is"]
            if work == "apply" and args.change == "securing":
                return True
            if latest(args.quorum, "roll")["state"]["is"] == "paused":
                command(work, "resume")
            return state == "done"

        # While work can still pause, its document has a later format version.
        pause = ["--pause-after-first"] if args.pauses else []
        together = ["--together", "2"] if args.together else []
        command(work, *words, *pause, *together, *(["--yes"] if work != "roll" or release >= (0, 3) else []))
        wait_for(f"the end of {work}", is_done)
        settle()

    settle()
    if args.full_disk:
        fill_disk(out)
    # The watchdog restarts a frozen broker only if that costs no partition, and KRaft has kafka-node's own topic.
    may_hang = release >= (0, 3) and args.quorum == "zookeeper" and not args.full_disk
    signal_broker(signal.SIGSTOP if may_hang else signal.SIGKILL)
    settle()
    finish("roll", "restart", "--because", "recorded roll")
    if args.upgrade_to:
        finish("upgrade", "--to", args.upgrade_to.name.removeprefix("kafka-"), "--soak", "1s")
    if args.change == "setting":
        (ETC / "conf.d/more.toml").write_text('[kafka.properties]\n"queued.max.requests" = 400\n')
    elif args.change == "temporary":
        (ETC / "conf.d/temporary.toml").write_text('[kafka.properties]\n"message.max.bytes" = 2000000\n')
    elif args.change == "securing":
        (ETC / "conf.d/security.toml").write_text("[security]\nenabled = true\n")
    elif args.change == "passwords":
        command("cert", "passwords")
    if args.change:
        finish("apply")
    if release >= (0, 5) and args.change in ("securing", "passwords"):
        command("cert", "client", "app")
    for scope in [[], ["--cluster"]]:
        if release >= (0, 3):
            command("watchdog", "off", *scope, "--for", "2h", "--because", "recorded switch")
        if release >= (0, 7):
            command("actions", "report", "brake", *scope, "--for", "8h", "--because", "recorded action")


def lose_quorum(node: subprocess.Popen[bytes], out: Path) -> subprocess.Popen[bytes]:
    """Erases all metadata and restores it. The order of `recover` exists only until the supervisor has obeyed."""
    wait_for("a topic", lambda: any(DATA.glob("kafka/__kafka_node*")))
    node.terminate()
    node.wait(LIMIT_SECONDS)
    command("backup", str(out / "backup-without-quorum.tar"))
    shutil.rmtree(DATA / "quorum")
    (DATA / "quorum").mkdir()
    shutil.rmtree(DATA / "kafka/__cluster_metadata-0", ignore_errors=True)
    node = start()
    wait_for("the supervisor", lambda: any(path.is_socket() for path in Path("/run/kafka-node").iterdir()))
    words = ["recover", "--from", str(out / "backup.tar"), "--yes"]
    words += [flag for flag in ["--allow-irreversible"] if flag in command("recover", "--help")]
    with ThreadPoolExecutor() as threads:
        recovery = threads.submit(command, *words)
        while not recovery.done():
            with contextlib.suppress(FileNotFoundError):
                if (STATE / "recovery/order.json").exists():
                    copy_new(STATE / "recovery", out / "state/recovery")
            time.sleep(0.005)
        recovery.result()
    return node


def fill_disk(out: Path) -> None:
    """Lets the brake lower an operator's quota, and saves all quotas while it is on."""

    def quotas() -> list[Record]:
        return list({it["znode"]: it for it in znodes("/config/clients/")}.values())

    def tool(name: str, words: str) -> None:
        java = ["/opt/java/bin/java", "-cp", "/opt/kafka/libs/*", f"kafka.admin.{name}"]
        subprocess.run([*java, "--zookeeper", ADDRESS, *words.split()], check=True)

    tool("ConfigCommand", "--alter --entity-type clients --entity-name app --add-config producer_byte_rate=500000000")
    tool("TopicCommand", "--create --topic orders --partitions 2 --replication-factor 1")
    wait_for("a partition", lambda: any(SMALL_DISK.glob("kafka/orders-*")))
    wait_for("the reserve", lambda: shutil.disk_usage(SMALL_DISK).used > 8 << 20)
    (SMALL_DISK / "filler").write_bytes(bytes(shutil.disk_usage(SMALL_DISK).free - (1 << 20)))
    command("disks", "rescue", "--yes")
    signal_broker(signal.SIGKILL)  # without producers, only a start needs the brake
    wait_for("the brake", lambda: any(it["znode"].endswith("/app") and it["version"] > 0 for it in quotas()))
    time.sleep(2)  # the marker follows
    save(out / "quotas.jsonl", quotas())
    (SMALL_DISK / "filler").unlink()


def documents(quorum: str) -> list[Record]:
    return list(znodes() if quorum == "zookeeper" else without_lost_claims(topic_records()))


def without_lost_claims(records: Iterator[Record]) -> Iterator[Record]:
    """Of several nodes that claim one version of a document, the first one wins."""
    versions: set[str] = set()
    for record in records:
        if record["key"].startswith("/"):
            version = record["key"].rpartition("/")[0]
            if version in versions:
                continue
            versions.add(version)
        yield record


def latest(quorum: str, name: str) -> dict[str, Any]:
    texts = [it["value"] for it in documents(quorum) if subject(it) == f"/kafka-node/{name}" and it["value"]]
    return json.loads(texts[-1]) or {} if texts else {}


def is_well(quorum: str, node: str, since: float) -> bool:
    presences = [it for it in documents(quorum) if subject(it).endswith((f"/{node}", f" {node}")) and it["value"]]
    return any(it["at"] >= since and json.loads(it["value"])["well"] for it in presences[-1:])


def signal_broker(number: signal.Signals) -> None:
    """Kills or freezes the broker, and waits until the supervisor has replaced it."""
    for process in Path("/proc").glob("[0-9]*"):  # only those of this namespace
        try:
            words = (process / "cmdline").read_bytes().split(b"\0")
            if not (process / "ns/mnt").samefile("/proc/self/ns/mnt"):
                continue  # of another node
        except OSError:
            continue
        if b"kafka.Kafka" in words and not any(b"controller" in word for word in words[-3:]):
            os.kill(int(process.name), number)
            wait_for("the broker's end", lambda: not process.exists() and not is_ready())
            wait_for("the restart", is_ready)
            return
    sys.exit("no broker runs")


def copy_new(source: Path, target: Path) -> None:
    """Copies the regular files that `target` lacks."""
    for path in sorted(source.rglob("*")):
        copy = target / path.relative_to(source)
        if path.is_file() and not NOT_READ.fullmatch(path.name) and not copy.exists():
            copy.parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(path, copy)


def save(path: Path, records: list[Record]) -> None:
    path.write_text("".join(json.dumps(record) + "\n" for record in records))


def subject(record: Record) -> str:
    """The document or presence of which `record` is a version. A claim's key is PATH/VERSION/NONCE."""
    if "znode" in record:
        return record["znode"]
    key = record["key"]
    return key.rsplit("/", 2)[0] if key.startswith("/") else f"{record['partition']} {key}"


def shapes(value: Any, path: str) -> set[str]:
    """The fields of a JSON value, with their types or tags."""
    if isinstance(value, dict):
        return {path}.union(*(shapes(inner, f"{path}.{name}") for name, inner in value.items()))
    if isinstance(value, list):
        return {path}.union(*(shapes(inner, f"{path}[]") for inner in value))
    return {f"{path}={value if path.rpartition('.')[2] in TAGS else type(value).__name__}"}


def novel(texts: list[tuple[str, str]]) -> list[bool]:
    """For each subject and JSON text: whether it shows something new about that subject, or is its last one."""
    last = {name: index for index, (name, _) in enumerate(texts)}
    seen: set[str] = set()
    kept = []
    for index, (name, text) in enumerate(texts):
        new = shapes(json.loads(text), name) - seen
        seen |= new
        kept.append(bool(new) or index == last[name])
    return kept


def thinned(records: list[Record]) -> list[Record]:
    """The novel versions of each document, and the last one of each presence."""
    # The restart token and a challenge last only for minutes.
    records = [it for it in records if it["value"] and not re.match("/kafka-node/(restart|alive)", subject(it))]
    last = {subject(it): it for it in records}
    is_document = re.compile(r"/kafka-node/[^/]+").fullmatch
    records = [it for it in records if is_document(subject(it)) or it is last[subject(it)]]
    return list(itertools.compress(records, novel([(subject(it), it["value"]) for it in records])))


def thin_history(path: Path) -> None:
    head, *lines = path.read_text().splitlines(keepends=True)
    path.write_text(head + "".join(itertools.compress(lines, novel([(json.loads(it)["kind"], it) for it in lines]))))


class Bytes:
    """Reads the fields of ZooKeeper's and Kafka's logs."""

    def __init__(self, data: bytes) -> None:
        self.data, self.at = data, 0

    def left(self) -> int:
        return len(self.data) - self.at

    def take(self, count: int) -> bytes:
        start, self.at = self.at, self.at + max(count, 0)
        return self.data[start : self.at]

    def fields(self, layout: str) -> tuple[Any, ...]:
        return struct.unpack(">" + layout, self.take(struct.calcsize(">" + layout)))

    def sized(self) -> bytes:
        return self.take(self.fields("i")[0])

    def varint(self) -> int:
        value = shift = 0
        while True:
            byte = self.take(1)[0]
            value, shift = value | (byte & 0x7F) << shift, shift + 7
            if byte < 0x80:
                return (value >> 1) ^ -(value & 1)


def znodes(prefix: str = "/kafka-node/") -> Iterator[Record]:
    """Each write of a znode whose path begins with `prefix`, from ZooKeeper's transaction logs."""
    create, set_data, multi, create2 = 1, 5, 14, 15
    created: dict[str, int] = {}
    for path in sorted(DATA.glob("quorum/**/log.*"), key=lambda path: int(path.suffix[1:], 16)):
        log = Bytes(path.read_bytes()[16:])
        # The rest of a log is filled with zeros.
        while log.left() > 12 and log.fields("q")[0]:
            entry = Bytes(log.sized())
            log.take(1)
            _session, _request, zxid, at, kind = entry.fields("qiqqi")
            steps = [(kind, entry)]
            if kind == multi:
                steps = [(entry.fields("i")[0], Bytes(entry.sized())) for _ in range(entry.fields("i")[0])]
            for kind, step in steps:
                if kind in (create, create2, set_data) and (znode := step.sized().decode()).startswith(prefix):
                    value = step.sized().decode()
                    version = step.fields("i")[0] if kind == set_data else 0
                    if kind != set_data:
                        created[znode] = zxid
                    yield {"znode": znode, "czxid": created[znode], "version": version, "at": at, "value": value}


def topic_records() -> Iterator[Record]:
    """Each record of kafka-node's own topics, from the broker's segments."""
    for path in sorted(DATA.glob("kafka/__kafka_node*/*.log")):
        log = Bytes(path.read_bytes())
        while log.left() > 12:
            _offset, size = log.fields("qi")
            if size > log.left():
                break
            batch = Bytes(log.take(size))
            _epoch, _magic, _crc, attributes, _delta, _first, at, *_producer, count = batch.fields("ibIhiqqqhii")
            assert attributes & 7 == 0, "the batch is compressed"
            for _ in range(count):
                record = Bytes(batch.take(batch.varint()))
                _attributes, _time_delta, _offset_delta = record.take(1), record.varint(), record.varint()
                key = record.take(record.varint()).decode()
                value = record.take(record.varint()).decode()
                yield {"partition": path.parent.name, "key": key, "at": at, "value": value}


if __name__ == "__main__":
    main()
