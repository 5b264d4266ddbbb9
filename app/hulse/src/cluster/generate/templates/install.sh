#!/bin/sh
# Installs this folder on its machine and starts the services. Run it again for renewed certificates.
#
#   install.sh [--replace]
#
# With --replace, this empty machine takes the place of a lost one of the same name.
set -eu
cd "$(dirname "$0")"
settings=/etc/hulse-cluster
data=/var/lib/hulse-cluster
set -a
# shellcheck source=/dev/null
. ./host.env
set +a

fail() {
    echo "install.sh: $1" >&2
    exit 1
}

# etcd refuses changes of its members for some seconds after another one.
retry() {
    for _ in 1 2 3 4 5 6 7 8 9; do
        "$@" && return
        sleep 2
    done
    "$@"
}

# Only a member that has run has a client URL. At the first set-up, nobody may answer.
has_etcd_member_run() {
    ETCDCTL_CACERT=storage-ca.pem ETCDCTL_CERT=storage.pem ETCDCTL_KEY=storage.key \
        etcdctl --dial-timeout=2s --command-timeout=2s member list 2>/dev/null | grep -qF "https://$HULSE_MACHINE:2379"
}

replace_etcd_member() {
    peer="https://$HULSE_MACHINE:2380"
    members=$(retry etcdctl member list)
    old=$(echo "$members" | awk -F ', ' -v peer="$peer" '$4 == peer { print $1 }')
    [ -z "$old" ] || retry etcdctl member remove "$old"
    retry etcdctl member add "$HULSE_MACHINE" --peer-urls="$peer" >/dev/null
    echo ETCD_INITIAL_CLUSTER_STATE=existing >"$settings/etcd-rejoined.env"
}

case "$*" in
'') is_replacing=false ;;
--replace) is_replacing=true ;;
*) fail "the only option is --replace" ;;
esac
[ "$(id -u)" = 0 ] || fail "run it as root"
programs=hulse
[ ! -e etcd.env ] || programs="hulse etcd etcdctl"
for program in $programs; do
    command -v "$program" >/dev/null || fail "install $program in /usr/local/bin or /usr/bin first"
done
if [ -e "$settings/host.env" ] && ! grep -qxF "HULSE_MACHINE=$HULSE_MACHINE" "$settings/host.env"; then
    fail "this folder is for $HULSE_MACHINE, but $settings is that of another host"
fi
if [ -e "$settings/storage-ca.pem" ] && ! cmp -s storage-ca.pem "$settings/storage-ca.pem"; then
    fail "this folder is for another cluster than $settings; run 'hulse cluster generate' on the directory of the first run"
fi
if [ -e "$data/etcd" ] || [ -e "$data/bookie/COOKIE" ]; then
    ! $is_replacing || fail "--replace is for an empty machine, but $data has data"
elif ! $is_replacing && [ -e etcd.env ] && has_etcd_member_run; then
    fail "$HULSE_MACHINE has run before, but $data is empty; mount its disk, or add --replace if that is lost"
fi

id hulse-cluster >/dev/null 2>&1 ||
    useradd --system --user-group --home-dir "$data" --no-create-home --shell /usr/sbin/nologin hulse-cluster
umask 027
mkdir -p "$settings"
chgrp hulse-cluster "$settings"
for file in *; do
    case "$file" in
    *.service | *.timer) install -m 644 "$file" /etc/systemd/system/ ;;
    *)
        # Running servers read the certificates, so each file is replaced in one step.
        install -m 640 "$file" "$settings/.new"
        chgrp hulse-cluster "$settings/.new"
        mv "$settings/.new" "$settings/$file"
        ;;
    esac
done

if $is_replacing; then
    # This refuses while the lost machine's bookie is still registered.
    retry hulse cluster rebuild "$HULSE_MACHINE:3181" -c "$settings/bookie.conf"
    [ ! -e etcd.env ] || replace_etcd_member
fi

systemctl daemon-reload
[ ! -e etcd.env ] || systemctl enable --now hulse-etcd.service hulse-initialize.service hulse-backup.timer
systemctl enable --now hulse-bookie.service hulse-broker.service
echo "$HULSE_MACHINE is installed. See the cluster with: hulse cluster status -c $settings/bookie.conf"
