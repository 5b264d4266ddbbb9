#!/bin/sh
# Saves this machine's etcd. The file is named after the hour, so the last 24 backups are kept.
set -eu
set -a
# shellcheck source=/dev/null
. /etc/hulse-cluster/host.env
export ETCDCTL_ENDPOINTS="https://$HULSE_MACHINE:2379"
# A member that is cut off would replace good backups with its outdated data.
etcdctl endpoint health
mkdir -p /var/lib/hulse-cluster/backups
etcdctl snapshot save "/var/lib/hulse-cluster/backups/etcd-$(date -u +%H).db"
