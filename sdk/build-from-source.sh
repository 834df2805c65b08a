#!/bin/sh
# Usage: build-from-source.sh TARGET [VARIABLE=VALUE...]
# Builds a target of sdk.mk for this machine, with this machine's C library, into bin/from-source. pip and npm run this
# script when they install an SDK from git.
set -eu

missing=
# need COMMAND DESCRIPTION
need() { command -v "$1" >/dev/null || missing="${missing:+$missing, }$2"; }
need go 'Go (go)'
: "${CC:=cc}"
need "${CC%% *}" "a C compiler ($CC)"
need make 'GNU make (make)'
need bash bash
if [ -n "$missing" ]; then
  echo "seatkeeper: cannot build the native library, because these tools are not on the PATH: $missing." >&2
  echo 'Install them, or install a package that "make sdk" built on another machine.' >&2
  exit 1
fi

cd "$(dirname "$0")/.."
# The installer may itself run under another project's make or Go workspace.
unset MAKEFLAGS VERSION GOWORK
exec make --no-print-directory CLIENTS=bin/from-source STAGE=bin/from-source/build SYSROOT= CC="$CC" \
  CLIENT_PLATFORMS="$(go env GOHOSTOS)-$(go env GOHOSTARCH)" "$@"
