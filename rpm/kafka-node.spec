# The package, for CentOS 7 (rpm 4.11, systemd 219), EL8 and EL9: one file for all of them. Built by "cargo xtask rpm"
# (rpm/pack.rs names what it defines below); its file list and scriptlets are held by tests/system/rpm.rs.
#
# Three promises of every scriptlet here:
#   1. An upgrade never restarts a broker, nor a supervisor: the new program takes over in place, or the old one goes on.
#   2. Nothing below /data or /var/lib/kafka-node is ever removed, and nothing below /etc/kafka-node that somebody wrote: rpm
#      itself keeps an edited kafka-node.toml, as kafka-node.toml.rpmsave.
#   3. What is not there (systemd in a chroot, firewalld) is no failure.
#
# binary_, pages_ and source_ are paths; version_ and release_ texts.

# Every path is written out: the machine that packs may be a Debian, whose macros know none of these.
%global unitdir /usr/lib/systemd/system
%global docdir /usr/share/doc/kafka-node
# Settings for systemd 231 and later, and the drop-in that makes them effective there. systemd applies drop-ins in the order of their
# names, whatever their directory, and the last one wins: "+" sorts before digits and letters, so an operator's drop-in always wins.
%global newer /usr/share/kafka-node/systemd-231.conf
%global newer_link %{unitdir}/kafka-node.service.d/+systemd-231.conf
# The first package named the drop-in so. An operator's file of that name replaced it, and still does.
%global replaced /etc/systemd/system/kafka-node.service.d/10-systemd-231.conf

# xz, because rpm 4.11 knows no zstd. Its digests: SHA-256 of each file, SHA-1 and MD5 of the whole.
%define _binary_payload w6.xzdio
%define _binary_filedigest_algorithm 8
# The binary is stripped by cargo, and no tool of this machine is to touch it: its glibc was chosen with care.
%global debug_package %{nil}
%global __os_install_post %{nil}
%global _build_id_links none
# The same tree makes the same package.
%global _buildhost kafka-node
%global use_source_date_epoch_as_buildtime 1
%global clamp_mtime_to_source_date_epoch 1

Name: kafka-node
Version: %{version_}
Release: %{release_}.el7
Summary: ZooKeeper and Kafka of one node, supervised in order under systemd
License: Apache-2.0
Group: System Environment/Daemons
URL: file:///usr/share/doc/kafka-node/README.md

# By capability: Java 8, 11, 17 and later of every distribution provide it. The epoch is theirs, and "1.8" is Java 8.
Requires: java-headless >= 1:1.8
Requires: systemd
Requires(pre): shadow-utils
Requires(pre): glibc-common
Requires(post): systemd
Requires(preun): systemd
Requires(postun): systemd

%description
kafka-node runs ZooKeeper and Kafka of one node as one systemd unit: started in order and each when the other serves, watched,
restarted, and stopped cleanly. It takes the place of two hand-written units, their start scripts and twenty commands a node.
Name the nodes in /etc/kafka-node/kafka-node.toml, then: kafka-node setup --kafka FILE.tgz && systemctl enable --now kafka-node

%install
into() { install -D -p -m "$1" "$2" "%{buildroot}$3"; }
src=%{source_}
into 0755 %{binary_} /usr/bin/kafka-node
into 0644 $src/units/kafka-node.service %{unitdir}/kafka-node.service
for unit in service path timer; do into 0644 $src/units/kafka-node-reboot.$unit %{unitdir}/kafka-node-reboot.$unit; done
for unit in service path; do into 0644 $src/units/kafka-node-reload.$unit %{unitdir}/kafka-node-reload.$unit; done
into 0644 $src/units/systemd-231.conf %{newer}
install -d -m 0755 %{buildroot}%{unitdir}/kafka-node.service.d
ln -s %{newer} %{buildroot}%{newer_link}
into 0644 $src/units/kafka-node.tmpfiles /usr/lib/tmpfiles.d/kafka-node.conf
into 0644 $src/config/kafka-node.sysusers /usr/lib/sysusers.d/kafka-node.conf
into 0644 $src/config/kafka-node.sysctl /usr/lib/sysctl.d/60-kafka-node.conf
into 0644 $src/config/kafka-node-maps.sysctl /usr/lib/sysctl.d/00-kafka-node.conf
into 0644 $src/config/kafka-node.journald /usr/lib/systemd/journald.conf.d/60-kafka-node.conf
into 0644 $src/config/kafka-node.catalog /usr/lib/systemd/catalog/kafka-node.catalog
into 0644 $src/config/kafka-node.preset /usr/lib/systemd/system-preset/60-kafka-node.preset
into 0644 $src/config/firewalld/kafka.xml /usr/lib/firewalld/services/kafka.xml
into 0644 $src/config/firewalld/zookeeper.xml /usr/lib/firewalld/services/zookeeper.xml
into 0640 $src/config/kafka-node.toml /etc/kafka-node/kafka-node.toml
install -d -m 0750 %{buildroot}/etc/kafka-node/conf.d
into 0644 $src/config/kafka-node.sysconfig /etc/sysconfig/kafka-node
into 0644 $src/config/kafka-node.needrestart /etc/needrestart/conf.d/kafka-node.conf
for page in README.md CHANGELOG.md; do into 0644 $src/$page %{docdir}/$page; done
for page in install ansible takeover maintenance nodes-and-disks backup upgrades zookeeper-to-kraft security security-reference failures watchdog troubleshooting monitoring logs limits performance codes commands configuration; do
    into 0644 $src/docs/$page.md %{docdir}/docs/$page.md
done
for figure in page.png startup.svg startup.json; do into 0644 $src/docs/figures/$figure %{docdir}/docs/figures/$figure; done
for file in prometheus.yml kafka-node.rules.yml kafka-node.dashboard.json; do into 0644 $src/config/monitoring/$file %{docdir}/monitoring/$file; done
into 0644 $src/LICENSE /usr/share/licenses/kafka-node/LICENSE
for page in %{pages_}/man/*.[1-9]; do
    section=${page##*.}
    into 0644 $page /usr/share/man/man$section/${page##*/}
    gzip -9n "%{buildroot}/usr/share/man/man$section/${page##*/}"
done
into 0644 %{pages_}/completions/kafka-node.bash /usr/share/bash-completion/completions/kafka-node
into 0644 %{pages_}/completions/_kafka-node /usr/share/zsh/site-functions/_kafka-node
into 0644 %{pages_}/completions/kafka-node.fish /usr/share/fish/vendor_completions.d/kafka-node.fish

%pre
# The user, before its files: by systemd-sysusers where it is and can (EL8 on), else by hand (EL7). A user that is there already,
# in /etc/passwd or elsewhere, is left as it is, whatever its shell and groups.
if ! getent passwd kafka >/dev/null; then
    systemd-sysusers --replace=/usr/lib/sysusers.d/kafka-node.conf - >/dev/null 2>&1 <<'END' || :
u kafka - "ZooKeeper and Kafka, by kafka-node" /var/lib/kafka-node
END
fi
getent group kafka >/dev/null || groupadd -r kafka || exit 1
if ! getent passwd kafka >/dev/null; then
    useradd -r -M -g kafka -d /var/lib/kafka-node -s /sbin/nologin -c 'ZooKeeper and Kafka, by kafka-node' kafka || exit 1
fi
exit 0

%post
# $1: 1 is an install, 2 and more an upgrade. Nothing here is worth a failed transaction.
systemd-tmpfiles --create /usr/lib/tmpfiles.d/kafka-node.conf || :
# Not "sysctl -p", which would overrule what /etc/sysctl.d says of the same keys.
/usr/lib/systemd/systemd-sysctl --prefix=vm/swappiness || :
# The running value may come from a program (tuned) or from "sysctl -w": it is raised, never lowered.
[ "$(sysctl -n vm.max_map_count 2>/dev/null || echo 0)" -ge 1048576 ] 2>/dev/null ||
    /usr/lib/systemd/systemd-sysctl --prefix=vm/max_map_count || :
# rpm 4.19 and later looks for groups in /etc/group only. Where the group kafka comes from LDAP, rpm gave these two to the group root,
# and the service could not read them.
for path in /etc/kafka-node/kafka-node.toml /etc/kafka-node/conf.d; do
    [ "$(stat --format=%%G $path 2>/dev/null)" != root ] || chgrp kafka $path || :
done
journalctl --update-catalog >/dev/null 2>&1 || :
if [ "$1" -eq 1 ]; then
    # journald reads the limits that the package brings at its start alone. Every service's output outlives that start.
    systemctl --no-block try-restart systemd-journald.service >/dev/null 2>&1 || :
    systemctl --no-reload preset kafka-node.service kafka-node-reboot.path kafka-node-reboot.timer >/dev/null 2>&1 || :
    # firewalld is not reloaded: a reload closes every port that was opened at runtime only. "kafka-node setup" opens the ports.
fi
exit 0

%posttrans
# The end of an install or an upgrade, after every other package of the transaction (a Java, say). What runs goes on running:
# SIGHUP lets the supervisor make itself the new program in place. No job of systemd's is waited for without a limit, since
# this holds up the whole transaction.
# The words of "systemctl --version" are "systemd 219 ..".
set -- $(systemctl --version 2>/dev/null)
[ "${2:-0}" -lt 231 ] 2>/dev/null || [ -e %{replaced} ] || ln -sf %{newer} %{newer_link} || :
systemctl daemon-reload >/dev/null 2>&1 || :
unit=kafka-node.service
program() { readlink "/proc/$1/exe" 2>/dev/null || :; }
pid=$(systemctl show --property=MainPID $unit 2>/dev/null) || :
pid=${pid#MainPID=}
[ "${pid:-0}" -gt 0 ] 2>/dev/null || exit 0
case $(systemctl is-active $unit 2>/dev/null) in
active | reloading)
    # A node that an older package has started runs without this unit.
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
# rpm has put the new program in the place of the old, which /proc calls deleted until it is the new one.
left=30
while [ $left -gt 0 ]; do
    case $(program "$pid") in *' (deleted)') ;; *) exit 0 ;; esac
    sleep 1
    left=$((left - 1))
done
cat >&2 <<END
kafka-node: the supervisor (pid $pid) still runs the old program; ZooKeeper and Kafka keep running
kafka-node: "journalctl -u kafka-node" shows the reason; fix it, then run: systemctl reload kafka-node
kafka-node: if it hangs, systemd's watchdog restarts it, and both JVMs keep running
END
exit 0

%preun
# $1: 0 is a removal, 1 and more an upgrade, which touches nothing that runs.
[ "$1" -eq 0 ] || exit 0
# A clean stop takes what it takes: the unit has no time limit.
systemctl stop kafka-node.service >/dev/null 2>&1 || :
case $(systemctl is-active kafka-node.service 2>/dev/null) in
active | activating | deactivating | reloading)
    echo "kafka-node: it still runs, so it is not removed: systemctl status kafka-node" >&2
    exit 1
    ;;
esac
systemctl stop kafka-node-reboot.timer kafka-node-reboot.path kafka-node-reload.path >/dev/null 2>&1 || :
systemctl --no-reload disable kafka-node.service kafka-node-reboot.path kafka-node-reboot.timer >/dev/null 2>&1 || :
# A zone that names a service which nobody describes any more is an error at firewalld's next start. One that was described by
# hand, in /etc, stays.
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
exit 0

%postun
# $1: 0 is a removal, 1 and more an upgrade. The user stays, and its data.
[ "$1" -eq 0 ] || exit 0
systemctl daemon-reload >/dev/null 2>&1 || :
journalctl --update-catalog >/dev/null 2>&1 || :
exit 0

# A CentOS 7 that became an EL8 in place.
%triggerin -- systemd
set -- $(systemctl --version 2>/dev/null)
[ "${2:-0}" -lt 231 ] 2>/dev/null || [ -e %{replaced} ] || ln -sf %{newer} %{newer_link} || :
exit 0

%files
%attr(0755,root,root) /usr/bin/kafka-node
%attr(0644,root,root) %{unitdir}/kafka-node.service
%attr(0644,root,root) %{unitdir}/kafka-node-reboot.*
%attr(0644,root,root) %{unitdir}/kafka-node-reload.*
%dir %attr(0755,root,root) /usr/share/kafka-node
%attr(0644,root,root) %{newer}
# Made where systemd knows what is in it, and removed with the package.
%dir %attr(0755,root,root) %{unitdir}/kafka-node.service.d
%ghost %{newer_link}
%attr(0644,root,root) /usr/lib/tmpfiles.d/kafka-node.conf
%attr(0644,root,root) /usr/lib/sysusers.d/kafka-node.conf
%attr(0644,root,root) /usr/lib/sysctl.d/*-kafka-node.conf
%dir %attr(0755,root,root) /usr/lib/systemd/journald.conf.d
%attr(0644,root,root) /usr/lib/systemd/journald.conf.d/60-kafka-node.conf
%attr(0644,root,root) /usr/lib/systemd/catalog/kafka-node.catalog
%attr(0644,root,root) /usr/lib/systemd/system-preset/60-kafka-node.preset
%attr(0644,root,root) /usr/lib/firewalld/services/kafka.xml
%attr(0644,root,root) /usr/lib/firewalld/services/zookeeper.xml
# Configuration may hold passwords: it is for root and the service alone. /var/lib/kafka-node is no file of the package:
# tmpfiles.d makes it, and nobody removes it.
%dir %attr(0755,root,root) /etc/kafka-node
%attr(0640,root,kafka) %config(noreplace) /etc/kafka-node/kafka-node.toml
%dir %attr(0750,root,kafka) /etc/kafka-node/conf.d
%attr(0644,root,root) %config(noreplace) /etc/sysconfig/kafka-node
%attr(0644,root,root) %config(noreplace) /etc/needrestart/conf.d/kafka-node.conf
%dir %attr(0755,root,root) %{docdir}
%attr(0644,root,root) %doc %{docdir}/*.md
%dir %attr(0755,root,root) %{docdir}/docs
%attr(0644,root,root) %doc %{docdir}/docs/*.md
%dir %attr(0755,root,root) %{docdir}/docs/figures
%attr(0644,root,root) %doc %{docdir}/docs/figures/*
%dir %attr(0755,root,root) %{docdir}/monitoring
%attr(0644,root,root) %doc %{docdir}/monitoring/*
%dir %attr(0755,root,root) /usr/share/licenses/kafka-node
%attr(0644,root,root) %doc /usr/share/licenses/kafka-node/LICENSE
%attr(0644,root,root) %doc /usr/share/man/man1/kafka-node*.1.gz
%attr(0644,root,root) %doc /usr/share/man/man5/kafka-node.toml.5.gz
%attr(0644,root,root) /usr/share/bash-completion/completions/kafka-node
%attr(0644,root,root) /usr/share/zsh/site-functions/_kafka-node
%attr(0644,root,root) /usr/share/fish/vendor_completions.d/kafka-node.fish
