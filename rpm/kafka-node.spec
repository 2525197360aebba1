# The package for CentOS 7 (rpm 4.11, systemd 219), EL8 and EL9. "cargo xtask rpm" fills in the shared scripts of
# xtask/package and the list of files, and defines tree_, version_, release_ and level_.
#
# The scripts of both packages promise:
#   1. An upgrade restarts no JVM and no supervisor: the new program takes over in place, or the old one keeps running.
#   2. No data is ever removed, and nothing below /etc/kafka-node that an operator wrote.
#   3. A missing systemd (in a chroot) or firewalld is no failure.
#   4. A removal never fails because the cluster does not respond.

# Every path is written out, because the machine that builds the package may be a Debian without these macros.
# Settings for systemd 231 and later, and the drop-in that makes them effective there.
%global newer /usr/share/kafka-node/systemd-231.conf
%global newer_link /usr/lib/systemd/system/kafka-node.service.d/+systemd-231.conf
# The first package named the drop-in so. An operator's file of that name replaced it, and still does.
%global replaced /etc/systemd/system/kafka-node.service.d/10-systemd-231.conf

# xz, because rpm 4.11 knows no zstd. Its digests: SHA-256 of each file, SHA-1 and MD5 of the whole.
%define _binary_payload w%{level_}.xzdio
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
Summary: Supervisor for Apache Kafka under systemd, with KRaft or ZooKeeper
License: Apache-2.0
Group: System Environment/Daemons
URL: file:///usr/share/doc/kafka-node/README.md

# Java is absent on purpose. Only the system's own Java provides java-headless, so its removal would take this package
# along although the node uses another one, and rpm 4.11 has no "or". kafka-node check explains a missing Java.
Requires: systemd
Requires: curl
Requires: tar
Requires(pre): shadow-utils
Requires(pre): glibc-common
Requires(post): systemd
Requires(preun): systemd
Requires(postun): systemd

%description
kafka-node runs the Kafka broker of a machine, and its KRaft controller or ZooKeeper server, as one systemd service. It starts
them in order, restarts what crashes or hangs, stops them cleanly, and delays a reboot until the cluster can do without the machine.
For a new cluster, begin with: kafka-node init HOST...

%install
cp -a %{tree_}/. %{buildroot}

%pre
# The user, before its files: by systemd-sysusers where it is and can (EL8 on), else by hand (EL7). A user that is there already,
# in /etc/passwd or elsewhere, is left as it is, whatever its shell and groups.
if ! getent passwd kafka >/dev/null; then
    systemd-sysusers --replace=/usr/lib/sysusers.d/kafka-node.conf - >/dev/null 2>&1 <<'END' || :
u kafka - "Kafka, by kafka-node" /var/lib/kafka-node
END
fi
getent group kafka >/dev/null || groupadd -r kafka || exit 1
if ! getent passwd kafka >/dev/null; then
    useradd -r -M -g kafka -d /var/lib/kafka-node -s /sbin/nologin -c 'Kafka, by kafka-node' kafka || exit 1
fi
exit 0

%post
# $1: 1 is an install, 2 and more an upgrade. Nothing here is worth a failed transaction.
sysctl=/usr/lib/systemd/systemd-sysctl
#INCLUDE settings.sh
# rpm 4.19 and later looks for groups in /etc/group only. Where the group kafka comes from LDAP, rpm gave these two to the group root,
# and the service could not read them.
for path in /etc/kafka-node/kafka-node.toml /etc/kafka-node/conf.d; do
    [ "$(stat --format=%%G $path 2>/dev/null)" != root ] || chgrp kafka $path || :
done
if [ "$1" -eq 1 ]; then
    # journald reads the limits that the package brings at its start alone. Every service's output outlives that start.
    systemctl --no-block try-restart systemd-journald.service >/dev/null 2>&1 || :
    systemctl --no-reload preset kafka-node.service kafka-node-reboot.path kafka-node-reboot.timer kafka-node-backup.timer >/dev/null 2>&1 || :
    # firewalld is not reloaded: a reload closes every port that was opened at runtime only. "kafka-node setup" opens the ports.
fi
exit 0

%posttrans
# The end of an install or an upgrade, after every other package of the transaction, such as Java.
# The words of "systemctl --version" are "systemd 219 ..".
set -- $(systemctl --version 2>/dev/null)
[ "${2:-0}" -lt 231 ] 2>/dev/null || [ -e %{replaced} ] || ln -sf %{newer} %{newer_link} || :
#INCLUDE reload.sh

%preun
# $1: 0 is a removal, 1 and more an upgrade, which touches nothing that runs.
[ "$1" -eq 0 ] || exit 0
stop() { systemctl stop "$@"; }
#INCLUDE remove.sh
systemctl --no-reload disable kafka-node.service kafka-node-reboot.path kafka-node-reboot.timer kafka-node-backup.timer >/dev/null 2>&1 || :
exit 0

%postun
# $1: 0 is a removal, 1 and more an upgrade. The user stays, and its data.
[ "$1" -eq 0 ] || exit 0
systemctl daemon-reload >/dev/null 2>&1 || :
journalctl --update-catalog >/dev/null 2>&1 || :
exit 0

# It runs before an older package is unpacked, and its failure cancels that.
%triggerprein -- kafka-node < 0.4.0
#INCLUDE secured.sh
is_secured || exit 0
echo "kafka-node: a release before 0.4.0 would open this secured node to everybody, so it is not installed" >&2
exit 1

# A CentOS 7 that became an EL8 in place.
%triggerin -- systemd
set -- $(systemctl --version 2>/dev/null)
[ "${2:-0}" -lt 231 ] 2>/dev/null || [ -e %{replaced} ] || ln -sf %{newer} %{newer_link} || :
exit 0

# /var/lib/kafka-node is not in the package: tmpfiles.d creates it, and a removal keeps it.
%files
