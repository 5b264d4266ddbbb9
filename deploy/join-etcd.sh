#!/bin/sh
# Grows the etcd of compose.yaml from its first member: join-etcd.sh [NEW_MEMBER]
#
# Members that were started together would form an empty cluster beside a first member that already has
# data. A new one is a learner until the next call, so that an interruption costs no quorum.
set -eu

call() {
    curl --silent --show-error --fail --max-time 5 --data "$2" "http://etcd-1:2379/v3/cluster/member/$1"
}

# The ids of the members whose JSON has this text.
ids() {
    echo "$members" | tr '{' '\n' | grep -F "$1" | sed 's/.*"ID":"\([0-9]*\)".*/\1/'
}

grow() {
    members=$(call list '{}') || return
    for id in $(ids '"http://127.0.0.1:2380"'); do
        call update '{"ID":"'"$id"'","peerURLs":["http://etcd-1:2380"]}' || return
    done
    [ -z "$new" ] || [ -z "$(ids "\"http://$new:2380\"")" ] || return 0
    for id in $(ids '"isLearner":true'); do
        call promote '{"ID":"'"$id"'"}' || return
    done
    [ -z "$new" ] || call add '{"peerURLs":["http://'"$new"':2380"],"isLearner":true}'
}

new=${1:-}
# A member with data has joined, and the first one may need it for a quorum.
[ -z "$new" ] || [ ! -e /var/lib/etcd/data ] || exit 0
attempts=0
until grow; do
    attempts=$((attempts + 1))
    [ $attempts -lt 120 ] || exit 1
    sleep 1
done
