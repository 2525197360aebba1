# Applies the directories and kernel settings of the package. $sysctl is the path of systemd-sysctl.
systemd-tmpfiles --create /usr/lib/tmpfiles.d/kafka-node.conf || :
# Not "sysctl -p", which would overrule what /etc/sysctl.d says of the same keys.
$sysctl --prefix=vm/swappiness || :
# The running value may come from a program (tuned) or from "sysctl -w": it is raised, never lowered.
[ "$(sysctl -n vm.max_map_count 2>/dev/null || echo 0)" -ge 1048576 ] 2>/dev/null ||
    $sysctl --prefix=vm/max_map_count || :
[ "$(sysctl -n net.core.wmem_max 2>/dev/null || echo 0)" -ge 4194304 ] 2>/dev/null ||
    $sysctl --prefix=net/core/wmem_max || :
[ "$(sysctl -n net.core.rmem_max 2>/dev/null || echo 0)" -ge 4194304 ] 2>/dev/null ||
    $sysctl --prefix=net/core/rmem_max || :
journalctl --update-catalog >/dev/null 2>&1 || :
