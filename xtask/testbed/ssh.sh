#!/bin/sh
# Takes the place of ssh for Ansible: the last two arguments are a node of the bed in $BED_DIR, and a command for it.
set -eu
shift $(($# - 2))
exec sh "$(dirname "$0")/enter.sh" "$BED_DIR/$1/cgroups" "$(cat "$BED_DIR/$1/ansible.pid")" sh -c "$2"
