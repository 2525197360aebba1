# Before a removal: stops the node with the function `stop`, and fails if it still runs.
# Plain Kafka would keep the emergency quota and the throttles forever. The command lifts them if no other node runs
# kafka-node. It comes before the stop too, because the cluster may not respond without this node.
lift() { timeout 120 kafka-node lift-limits; }
is_lifted=
case $(systemctl is-active kafka-node.service 2>/dev/null) in
active | activating | reloading) ! lift || is_lifted=yes ;;
esac
# A clean stop takes what it takes: the unit has no time limit.
stop kafka-node.service >/dev/null 2>&1 || :
case $(systemctl is-active kafka-node.service 2>/dev/null) in
active | activating | deactivating | reloading)
    echo "kafka-node: it still runs, so it is not removed: systemctl status kafka-node" >&2
    exit 1
    ;;
esac
stop kafka-node-backup.timer kafka-node-reboot.timer kafka-node-reboot.path kafka-node-reload.path kafka-node-setup.socket kafka-node-sweep.service >/dev/null 2>&1 || :
[ -n "$is_lifted" ] || lift || :
# If a zone or a rule names an unknown service, firewalld drops its whole configuration at its next start. So the
# definition of such a service stays. This needs no running firewalld, and changes no rule.
for service in kafka zookeeper; do
    kept=/etc/firewalld/services/$service.xml
    if [ ! -e $kept ] && grep -RqsE --include='*.xml' "(name|service) *= *[\"']${service}[\"']" /etc/firewalld; then
        if mkdir -p /etc/firewalld/services && cp /usr/lib/firewalld/services/$service.xml $kept; then
            echo "kafka-node: firewalld still uses the service $service, so its definition stays in $kept"
        fi
    fi
done
