#!/bin/bash
# Waits for, creates or tests a ZooKeeper node. Installed as bin/watch-znode.py.
set -euo pipefail

usage() {
  echo "usage: $0 -z SERVERS -p PATH, and -w (wait), -c (create) or -e (test)" >&2
  exit 2
}

servers='' path='' action=''
while getopts z:p:wce option; do
  case $option in
    z) servers=$OPTARG ;;
    p) path=/${OPTARG#/} ;;
    w | c | e) action+=$option ;;
    *) usage ;;
  esac
done
[[ -n $servers && -n $path ]] || usage

node() {
  hulse metadata --metadata-store "$servers" "$1" "$path" >/dev/null
}

case $action in
  w) until node get; do sleep 1; done ;;
  c) node create || node get ;;
  e) node get ;;
  *) usage ;;
esac
