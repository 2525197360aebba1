# Lets a running supervisor execute the new program in place; the JVMs keep running. Every wait has a limit, because it
# delays the package manager.
systemctl daemon-reload >/dev/null 2>&1 || :
unit=kafka-node.service
program() { readlink "/proc/$1/exe" 2>/dev/null || :; }
pid=$(systemctl show --property=MainPID $unit 2>/dev/null) || :
pid=${pid#MainPID=}
[ "${pid:-0}" -gt 0 ] 2>/dev/null || exit 0
# A node that an older package has started runs without these units.
timeout 60 systemctl --no-block start kafka-node-sweep.service kafka-node-setup.socket >/dev/null 2>&1 || :
case $(systemctl is-active $unit 2>/dev/null) in
active | reloading)
    # The same for this one.
    timeout 60 systemctl start kafka-node-reload.path >/dev/null 2>&1 || :
    timeout 60 systemctl reload $unit || echo "kafka-node: systemctl reload did not succeed" >&2
    ;;
activating)
    # It waits for its quorum, perhaps for hours: a job would wait with it. This is the same signal.
    systemctl kill --kill-who=main --signal=HUP $unit || :
    ;;
*)
    # It is being stopped: the next start is one of the new program.
    exit 0
    ;;
esac
# /proc calls the old program deleted until the supervisor has executed the new one.
left=30
while [ $left -gt 0 ]; do
    case $(program "$pid") in *' (deleted)') ;; *) exit 0 ;; esac
    sleep 1
    left=$((left - 1))
done
cat >&2 <<END
kafka-node: the supervisor (pid $pid) still runs the old program; the JVMs keep running
kafka-node: "journalctl -u kafka-node" shows the reason; fix it, then run: systemctl reload kafka-node
kafka-node: if it hangs, systemd's watchdog restarts it, and both JVMs keep running
END
exit 0
