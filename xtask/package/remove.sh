# Before a removal: stops the node with the function `stop`, and fails if it still runs.
# A clean stop takes what it takes: the unit has no time limit.
stop kafka-node.service >/dev/null 2>&1 || :
case $(systemctl is-active kafka-node.service 2>/dev/null) in
active | activating | deactivating | reloading)
    echo "kafka-node: it still runs, so it is not removed: systemctl status kafka-node" >&2
    exit 1
    ;;
esac
stop kafka-node-backup.timer kafka-node-reboot.timer kafka-node-reboot.path kafka-node-reload.path kafka-node-setup.socket >/dev/null 2>&1 || :
# A zone that names an unknown service is an error at firewalld's next start. A service that is described in /etc stays.
if firewall-cmd --state >/dev/null 2>&1; then
    for service in kafka zookeeper; do
        [ ! -e /etc/firewalld/services/$service.xml ] || continue
        for zone in $(firewall-cmd --permanent --get-zones 2>/dev/null); do
            firewall-cmd --permanent --zone="$zone" --query-service=$service >/dev/null 2>&1 || continue
            firewall-cmd --permanent --zone="$zone" --remove-service=$service >/dev/null 2>&1 || :
            echo "kafka-node: firewalld: the service $service is no longer in the permanent zone $zone"
        done
    done
fi
