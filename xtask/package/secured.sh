# Prints this file of every state_dir that the configuration may mean.
state() {
    {
        echo /var/lib/kafka-node
        cat /etc/kafka-node/kafka-node.toml /etc/kafka-node/conf.d/*.toml 2>/dev/null |
            sed -n "s/^[^#]*state_dir[[:space:]]*=[[:space:]]*[\"']\([^\"']*\).*/\1/p"
    } | while read -r directory; do cat "$directory/$1" 2>/dev/null || :; done
}
# A release before 0.4.0 would start this node without logins and TLS.
is_secured() { state security | grep -qx -e used -e closed; }
