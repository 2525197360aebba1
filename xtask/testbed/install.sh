#!/bin/sh
# The steps of an operator in a node before the start: the program, the configuration, `kafka-node setup`.
set -eu
for program in /mnt/share/*.rpm /mnt/share/*.deb /mnt/share/kafka-node; do
  [ -e "$program" ] || continue
  case $program in
  # The root is a Debian: it has what the package requires, but not by the names of an EL.
  *.rpm) rpm -i --nodeps --force-debian "$program" ;;
  *.deb) apt-get install --yes "$program" ;;
  # What `cargo install --root /usr/local` leaves.
  *) install "$program" /usr/local/bin/ && sync /usr/local/bin/kafka-node && mkdir -p /etc/kafka-node/conf.d ;;
  esac
done
# The unit as systemd 219 reads it: an empty file of that name takes the place of the drop-in for later versions.
if grep -qx "$(hostname)" /mnt/share/old-unit; then
  mkdir -p /etc/systemd/system/kafka-node.service.d
  ln -sf /dev/null /etc/systemd/system/kafka-node.service.d/+systemd-231.conf
  systemctl daemon-reload
fi
# Owner and mode stay as the package has them.
cat /mnt/share/kafka-node.toml >/etc/kafka-node/kafka-node.toml
# setup gives it to the service.
(umask 077 && cat /mnt/share/cluster.key >/etc/kafka-node/cluster.key)
kafka-node setup --kafka /mnt/share/kafka_*.tgz --yes
