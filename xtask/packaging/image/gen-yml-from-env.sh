#!/bin/bash
# Installed as bin/gen-yml-from-env.py. A broker's start script calls it for the functions worker's
# file even if the worker is off, so that call must succeed. No part of Hulse reads the file.
if [[ $# != 1 || ${1##*/} != functions_worker.yml ]]; then
  echo "bin/gen-yml-from-env.py: this image cannot edit YAML files" >&2
  exit 1
fi
echo "[$1] Skipped: Hulse has no functions worker" >&2
