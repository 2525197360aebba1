# A node with Debian's firewalld and ufw, and a second network namespace with the addresses of another node, a client and
# a stranger. Runs as PID 1 in new namespaces, so that its exit ends all processes and removes all mounts and rules.
# $1: an empty directory, $2: kafka-node, $3: the unpacked packages, $4: the source tree.
set -eu
test $$ = 1
cd "$1"
mkdir upper; mount -t tmpfs tmpfs upper
overlay() {
    mkdir -p upper/$1/files upper/$1/work; cp -a "$2/$1/." upper/$1/files/
    mount -t overlay overlay -o "lowerdir=/$1,upperdir=$PWD/upper/$1/files,workdir=$PWD/upper/$1/work" /$1
}
mkdir bin; cp "$2" bin/kafka-node; PATH=$PWD/bin:$PATH
# The source tree may be below a directory that is replaced.
source=$PWD/source; mkdir source; mount --bind "$4" source
overlay usr "$3"; overlay etc "$3"; [ ! -d "$3/lib/ufw" ] || cp -a "$3/lib/ufw" /usr/lib/
for directory in /opt /var/lib /var/cache /var/log /run /mnt; do mount -t tmpfs -o mode=755 tmpfs $directory; done
rm -rf /etc/kafka-node /etc/sysconfig /etc/default/kafka-node /etc/firewalld/zones/*
mkdir -p /etc/kafka-node /etc/firewalld/zones /etc/firewalld/services /etc/firewalld/policies /run/dbus
cp "$source"/config/firewalld/*.xml /usr/lib/firewalld/services/
# Loading 200 services is most of the time of each reload.
find /usr/lib/firewalld/services -name '*.xml' | grep -vE '/(kafka|zookeeper|ssh|dhcp.*|dns|mdns|samba-client|netbios-ns|tftp)\.xml' | xargs rm
cat >/etc/kafka-node/kafka-node.toml <<END
cluster.id = "MkU3OEVBNTcwNTJENDM2Qg"
kafka.log_dirs = ["/mnt/kafka"]
controller.data_dir = "/mnt/controller"
node = [{ name = "one", id = 1, address = "192.0.2.1" }, { name = "two", id = 2, address = "192.0.2.2" }]
END
export KAFKA_NODE_NAME=one

# The kernel would limit its rejections by ICMP to one a second.
echo 0 >/proc/sys/net/ipv4/icmp_ratemask
ip link set lo up; ip netns add others
ip link add eth0 type veth peer name eth0 netns others
ip address add 192.0.2.1/24 dev eth0; ip link set eth0 up
for host in 2 60 200; do ip -n others address add 192.0.2.$host/24 dev eth0; done
ip -n others link set eth0 up
python3 -c '
import signal, socket
listeners = [socket.create_server(("192.0.2.1", port), backlog=999) for port in (2222, 9092, 9093, 9094)]
open("listens", "w").close()
signal.pause()' &

# Waits up to two minutes for a command to succeed.
await() { for _ in $(seq 600); do "$@" >awaited 2>&1 && return; sleep 0.2; done; cat awaited; return 1; }
await test -e listens

# reach PORT WHO: exactly these of "node client stranger" can connect.
reach() {
    found=$(ip netns exec others python3 -S -c '
import socket, sys
for who, host in ("node", 2), ("client", 60), ("stranger", 200):
    try:
        socket.create_connection(("192.0.2.1", int(sys.argv[1])), 5, (f"192.0.2.{host}", 0))
        print(who)
    except OSError:
        pass' $1 | xargs)
    echo "port $1: expected '$2', found '$found'"; test "$found" = "$2"
}
setup() { kafka-node setup --yes "$@" >said 2>&1 || { cat said; return 1; }; grep -E 'firewall|ufw|warning' said; }
said() { echo "expected: $1"; grep -qF -- "$1" said; }

# zone NAME XML
zone() { echo "<zone>$2</zone>" >/etc/firewalld/zones/$1.xml; }
service() { echo "<service>$2</service>" >/etc/firewalld/services/$1.xml; }
# accept SOURCE [XML]: a rich rule.
accept() { echo "<rule family='ipv4'><source address='$1'/>${2:-}<accept/></rule>"; }
port() { echo "<port port='$1' protocol='tcp'/>"; }
# begin NAME: a case, without the files of the last one.
begin() { echo "== $1"; rm -f /etc/firewalld/zones/* /etc/firewalld/services/* /etc/firewalld/policies/*; }
start() {
    [ -e /run/dbus/system_bus_socket ] || dbus-daemon --config-file="$source/tests/system/firewall/bus.conf" --fork
    firewalld --nofork --nopid >>firewalld.log 2>&1 & firewalld=$!
    await firewall-cmd --state || { cat firewalld.log; return 1; }
}
stop() { kill $firewalld; wait $firewalld || :; }
reload() { firewall-cmd --quiet --reload; }
# What a removal of the package does.
remove() {
    sh -ec "stop() { :; }; systemctl() { :; }; timeout() { :; }; . '$source/xtask/package/remove.sh'"
    rm /usr/lib/firewalld/services/kafka.xml /usr/lib/firewalld/services/zookeeper.xml
}
enable_ufw() {
    for program in iptables ip6tables; do
        for suffix in '' -restore -save; do ln -sf xtables-nft-multi /usr/sbin/$program$suffix; done
    done
    cp /usr/share/ufw/iptables/*.rules /usr/share/ufw/ufw.conf /etc/ufw/
    # The settings of the kernel are not all part of a namespace. A rejected connection fails at once.
    sed -i 's/^IPT_SYSCTL=.*/IPT_SYSCTL=/; s/^DEFAULT_INPUT_POLICY=.*/DEFAULT_INPUT_POLICY="REJECT"/' /etc/default/ufw
    sed -i 's/^LOGLEVEL=.*/LOGLEVEL=off/' /etc/ufw/ufw.conf
    ufw --force enable
}
