#!/bin/sh
# Replaces the seatkeeper binary in "make test-runbook", to simulate several machines. It runs
# "server --config DIR/NAME.yaml" in a chroot at $MACHINES/NAME, with the binary and the service account
# of the package that is installed there. DIR is mounted at the same path inside the chroot, so
# run this script in its own mount namespace.
set -eu
name=$(basename "$3" .yaml)
root=$MACHINES/$name dir=$(dirname "$3")
mkdir -p "$root$dir"
mountpoint -q "$root$dir" || mount --bind "$dir" "$root$dir"
chmod go+x "$dir" "$(dirname "$dir")"
chown -R "$(stat -c %u:%g "$root/var/lib/seatkeeper")" "$dir"
exec chroot --userspec=seatkeeper:seatkeeper "$root" /usr/bin/seatkeeper "$@"
