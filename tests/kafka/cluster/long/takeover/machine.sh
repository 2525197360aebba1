# The first process of the namespaces: a machine on which the package is installed, and on which a script has started
# ZooKeeper and Kafka. It ends with its stdin, and then the kernel kills all other processes.
#
# Arguments: the node's directory, its address, Java's home, Kafka's home, and the words of kafka-node before `run`.
set -eu
scripts=$(dirname "$0") node=$1 address=$2 java=$3 kafka=$4
shift 4

# Java fails if the cgroups were mounted outside of its cgroup namespace.
! mountpoint -q /sys/fs/cgroup || umount --lazy /sys/fs/cgroup
# This also hides a systemd that runs outside.
mount -t tmpfs tmpfs /run
[ ! -d /etc/systemd/system ] || mount -t tmpfs tmpfs /etc/systemd/system
mkdir -p /run/sbin /run/systemd/system
install -m 0755 "$scripts/systemctl.sh" /run/sbin/systemctl
mount -t overlay overlay -o lowerdir=/run/sbin:/usr/sbin /usr/sbin
printf '[Service]\nUser=root\nLimitNOFILE=262144\n' >/run/systemd/system/kafka-node.service
ln -s "$node" /run/node
echo "exec $(printf "'%s' " "$@") run" >/run/exec-start

cd "$node"
cat >zookeeper.properties <<END
dataDir=$node/zookeeper
clientPort=2181
clientPortAddress=$address
admin.enableServer=false
4lw.commands.whitelist=srvr
END
cat >kafka.properties <<END
broker.id=1
listeners=PLAINTEXT://$address:9092
log.dirs=$node/kafka-a,$node/kafka-b
zookeeper.connect=$address:2181
zookeeper.connection.timeout.ms=120000
log.cleaner.enable=false
offsets.topic.replication.factor=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
$(cat past.properties)
END
cat >log4j.properties <<END
log4j.rootLogger=WARN, stdout
log4j.appender.stdout=org.apache.log4j.ConsoleAppender
log4j.appender.stdout.layout=org.apache.log4j.SimpleLayout
END
start() {
    "$java/bin/java" -Xmx256m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Dlog4j.configuration=file:log4j.properties \
        -cp "$kafka/libs/*" "$2" "$node/$1.properties" </dev/null >>by-hand.log 2>&1 &
}
start zookeeper org.apache.zookeeper.server.quorum.QuorumPeerMain
start kafka kafka.Kafka

# While it waits for a command, the shell reaps every orphan.
cat >/dev/null
exit
