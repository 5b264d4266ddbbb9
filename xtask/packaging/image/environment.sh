# shellcheck shell=bash
# Shared by bin/pulsar and bin/bookkeeper.

# Enters Pulsar's directory and runs conf/$1, where start scripts leave JVM options. Exports the
# options that apply as PULSAR_EXTRA_OPTS, in which hulse finds ZooKeeper's TLS settings.
load_environment() {
  cd "${BASH_SOURCE[0]%/*}/.." || exit
  export PULSAR_HOME=$PWD BK_HOME=$PWD
  # These files are written for a shell that tolerates failures and unset variables.
  set +eu
  # shellcheck source=/dev/null
  [[ ! -f conf/$1 ]] || source "conf/$1"
  [[ $1 != bkenv.sh ]] || PULSAR_EXTRA_OPTS=${BOOKIE_EXTRA_OPTS:-$PULSAR_EXTRA_OPTS}
  export PULSAR_EXTRA_OPTS
  set -eu
}

# Prints the reason and fails.
refuse() {
  echo "bin/${0##*/}: $*" >&2
  exit 1
}
