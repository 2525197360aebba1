#!/bin/sh
# login.sh NETNS KEY USER@ADDRESS LINE - runs a command line in the emulated node, in a new login with ssh. The namespace
# has no route to another machine, so the host key needs no check.
exec ip netns exec "$1" ssh -F none -i "$2" -o BatchMode=yes -o IdentitiesOnly=yes -o LogLevel=ERROR \
  -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null -o KexAlgorithms=curve25519-sha256 \
  -o ConnectTimeout=60 -o ServerAliveInterval=10 -o ServerAliveCountMax=6 "$3" "$4"
