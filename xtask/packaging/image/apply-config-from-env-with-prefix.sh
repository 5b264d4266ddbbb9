#!/bin/bash
# The older form of `apply-config-from-env.py --prefix PREFIX FILE...`.
exec "${BASH_SOURCE[0]%/*}/apply-config-from-env.py" --prefix "$@"
