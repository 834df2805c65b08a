#!/usr/bin/env bash
# Implements make test-runbook. Installs the package with dpkg on four clean Debian roots, and
# runs the procedures of docs/operate/membership.md, docs/operate/disaster-recovery.md and docs/operate/upgrades.md on
# them. Without root, the script only unpacks the package.
set -euo pipefail
deb=$PWD/$1
export SEATKEEPER_DRILL=1
drill=(go test -vet=off -count=1 -v -timeout 10m -run 'TestRunbookDrill$' ./cmd/seatkeeper/e2e)
rm -rf --one-file-system bin/drill
trap 'rm -rf --one-file-system bin/drill' EXIT
mkdir -p bin/drill

if [ "$(id -u)" != 0 ]; then
  echo 'not running as root: the package is unpacked but NOT installed'
  dpkg-deb -x "$deb" bin/drill
  SEATKEEPER_DRILL_BINARY=$PWD/bin/drill/usr/bin/seatkeeper "${drill[@]}"
  exit
fi
for node in node-1 node-2 node-3 node-4; do # node-4 replaces one of the others during the test
  root=bin/drill/$node
  deploy/cleanroot.sh unpack bin/cleanroot.tar "$root"
  cp "$deb" "$root/tmp/seatkeeper.deb"
  chroot "$root" dpkg --install /tmp/seatkeeper.deb >bin/drill/dpkg.log || { cat bin/drill/dpkg.log; exit 1; }
  chroot "$root" install -d -m 0700 -o seatkeeper -g seatkeeper /var/lib/seatkeeper # systemd would create this for the service
done
export MACHINES=$PWD/bin/drill
export SEATKEEPER_DRILL_MACHINES=$MACHINES SEATKEEPER_DRILL_PACKAGE=$deb SEATKEEPER_DRILL_BINARY=$PWD/deploy/onmachine.sh
# The namespaces remove all mounts and processes when the test exits, even if it fails.
unshare --mount-proc --propagation private --pid --fork --kill-child "${drill[@]}"
