#!/bin/bash
# Writes environment variables into configuration files. Installed as bin/apply-config-from-env.py,
# the name that command lines for Apache Pulsar's image use.
#
# PULSAR_PREFIX_key sets any key. A variable without the prefix sets a key that the file mentions,
# even in a comment. Values are not printed, because they may be secrets.
set -euo pipefail

usage() {
  echo "usage: $0 [--prefix PREFIX] FILE..." >&2
  exit "$1"
}

prefix=PULSAR_PREFIX_
files=()
while (($# > 0)); do
  case $1 in
    --prefix=*) prefix=${1#*=} ;;
    --prefix)
      prefix=${2:?--prefix needs a value}
      shift
      ;;
    --)
      files+=("${@:2}")
      break
      ;;
    -h | --help) usage 0 ;;
    -*) usage 2 ;;
    *) files+=("$1") ;;
  esac
  shift
done
[[ -n $prefix && ${#files[@]} -gt 0 ]] || usage 1

# env also lists names that are not shell variables, such as PULSAR_PREFIX_hulse.shards.
declare -A environment
while IFS= read -r -d '' variable; do
  value=${variable#*=}
  environment[${variable%%=*}]=${value//$'\n'/\\n}
done < <(env -0)

# Applies the environment to one file.
apply() {
  local file=$1 index name key lines is_changed=''
  local -A line_of=()
  # Reading up to a zero byte succeeds only if there is one, as in UTF-16.
  if IFS= read -r -d '' _ <"$file"; then
    echo "$0: $file is not UTF-8 text; save it as UTF-8" >&2
    exit 1
  fi
  mapfile -t lines <"$file"
  # A byte order mark would hide the first key.
  ((${#lines[@]} == 0)) || lines[0]=${lines[0]#$'\xef\xbb\xbf'}
  for index in "${!lines[@]}"; do
    # An active line takes precedence over a comment, and a later line over an earlier one.
    if [[ ${lines[index]} =~ ^[[:space:]]*([[:alnum:]_.-]+)[[:space:]]*= ]]; then
      line_of[${BASH_REMATCH[1]}]=$index
    elif [[ ${lines[index]} =~ ^#[[:space:]]*([[:alnum:]_.-]+)= ]]; then
      : "${line_of[${BASH_REMATCH[1]}]:=$index}"
    fi
  done
  for name in "${!environment[@]}"; do
    key=${name#"$prefix"}
    [[ -n $key ]] || continue
    if [[ $key == "$name" ]]; then
      [[ -n ${line_of[$key]+set} && -z ${environment[$prefix$key]+set} ]] || continue
    fi
    lines[${line_of[$key]:-${#lines[@]}}]=$key=${environment[$name]}
    is_changed=yes
    echo "[$file] Applying config $key" >&2
  done
  # A file that needs no change may be mounted read-only.
  [[ -z $is_changed ]] || printf '%s\n' "${lines[@]}" >"$file"
}

for file in "${files[@]}"; do
  if [[ ! -e $file ]]; then
    echo "$0: $file does not exist. This image has conf/standalone.conf, conf/broker.conf and" \
      "conf/bookkeeper.conf; run ZooKeeper, the proxy and Java tools from Apache's image." >&2
    exit 1
  fi
  # These two see the environment anyway, and would run the values as shell code.
  [[ ${file##*/} == @(pulsar_env|bkenv).sh ]] || apply "$file"
done
