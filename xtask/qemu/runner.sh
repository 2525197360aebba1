#!/bin/sh
# runner.sh EMULATOR BINARY TEST ARGUMENT.. - cargo's runner for a test program of this machine. In namespaces of its
# own, BINARY for aarch64 takes the place of target/debug/kafka-node.
#
# kafka-node executes itself for child processes and for an upgrade, so the kernel has to start the emulator. From
# Linux 6.7 on, a user namespace has its own binfmt_misc, and that of the machine does not change.
set -eu
exec unshare --map-root-user --mount-proc --pid --kill-child sh -euc '
    emulator=$1 binary=$2
    shift 2
    if ! mount -t binfmt_misc binfmt_misc /proc/sys/fs/binfmt_misc; then
        echo "the emulated tests need Linux 6.7 or later, with binfmt_misc" >&2
        exit 1
    fi
    # The number 183 at offset 18 is EM_AARCH64 in an ELF header. With P the emulator also receives argv[0].
    printf %s ":aarch64:M:18:\xb7\x00::$emulator:P" >/proc/sys/fs/binfmt_misc/register
    mount --bind -o ro "$binary" "$(dirname "$1")/../kafka-node"
    # This shell stays as PID 1. It reaps orphans, and the kernel kills all remaining processes when it exits.
    "$@" || exit
' sh "$@"
