#!/bin/sh
# emulator.sh PROGRAM ARGV0 ARGUMENT.. - runs a program for aarch64. binfmt_misc calls its interpreter in this way.
# The tests clear the environment, so qemu's settings have to be arguments, and PATH may be missing.
program=$1 name=$2
shift 2
# With glib before 2.76, the child of a fork can wait forever for the lock of glib's slice allocator inside qemu.
export G_SLICE=always-malloc
exec /usr/bin/qemu-aarch64 -L /usr/aarch64-linux-gnu -0 "$name" "$program" "$@"
