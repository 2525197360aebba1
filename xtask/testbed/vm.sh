#!/bin/sh
# What machine.sh is for a container: the hardware of the emulated node. Boots it, boots it again after a reboot, and ends
# after a power-off. Its settings are in the environment, as testbed/power.rs writes them.
set -eu

while read -r group; do echo $$ >"$group/cgroup.procs"; done <"$BED_NODE/cgroups"
note() { stat=$(cat "/proc/$2/stat"); set -- "$1" "$2" ${stat##*) }; echo "$2 ${22}" >"$1.new"; mv "$1.new" "$1"; }
cd "$BED_NODE"
note machine.pid $$

while :; do
  echo "=== $(date +%T.%3N) power on" >>console.log
  # With -no-reboot each boot has a process of its own, by which the task tells boots apart.
  ip netns exec "$BED_SWITCH" qemu-system-x86_64 -accel tcg -m 1536 -nodefaults -display none -no-reboot \
    -rtc base="$(date --utc --date="$BED_CLOCK_LAG seconds ago" +%FT%T)" \
    -kernel "$BED_ROOT"/boot/vmlinuz-* -initrd "$BED_ROOT"/boot/initrd.img-* \
    -append "root=LABEL=root rw console=ttyS0 net.ifnames=0 mitigations=off no_timer_check" \
    -drive file=disk.img,format=raw,if=virtio,cache=unsafe \
    -drive file=data.img,format=raw,if=virtio,cache=unsafe \
    -drive file=data2.img,format=raw,if=virtio,cache=unsafe \
    -nic tap,ifname="$BED_PORT",script=no,downscript=no,model=virtio-net-pci -device virtio-rng-pci \
    -chardev file,id=console,path=console.log,append=on -serial chardev:console \
    -monitor unix:monitor,server=on,wait=off &
  note qemu.pid $!
  wait $! || break
  # qemu exits with 0 after a reboot and after a power-off. The kernel's last words tell which it was.
  tail -n 3 console.log | grep -q 'reboot: Restarting system' || break
done
rm -f qemu.pid machine.pid
