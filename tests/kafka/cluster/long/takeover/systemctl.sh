#!/bin/sh
# Stands in for systemd on a machine whose only unit is kafka-node.service. The state is in the node's directory.
cd /run/node || exit
case "$*" in
--version) echo 'systemd 252' ;;
'show --property=LimitNOFILE kafka-node.service') echo LimitNOFILE=262144 ;;
'enable kafka-node.service') touch enabled ;;
'disable kafka-node.service') rm -f enabled ;;
'start --no-block kafka-node.service')
    [ ! -e main-pid ] || exit 0
    rm -f failed
    {
        sh -c 'echo $$ >main-pid; [ ! -e refuses ] || exit 78; . /run/exec-start' || touch failed
        rm main-pid
    } </dev/null >>unit.log 2>&1 &
    ;;
'stop kafka-node.service')
    [ ! -e main-pid ] || kill "$(cat main-pid)"
    while [ -e main-pid ]; do sleep 0.05; done
    ;;
'disable kafka-node-'* | 'stop kafka-node-'*) ;;
'is-active kafka-node.service')
    if [ -e failed ]; then echo failed; elif [ -e main-pid ]; then echo active; else echo inactive; fi
    ;;
*) echo "no stand-in for systemctl $*" >&2 && exit 1 ;;
esac
