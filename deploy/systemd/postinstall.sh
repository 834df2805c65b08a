#!/bin/sh
# An upgrade does not restart a running node, because the operator must restart the nodes one at a time
# (see docs/operate/upgrades.md).
set -e
if [ -d /run/systemd/system ]; then
  systemctl daemon-reload
fi
if [ ! -e /etc/seatkeeper/seatkeeper.yaml ]; then
  echo "Seatkeeper is installed but not configured. To create a cluster, run: seatkeeper init"
  echo "To add this host to a cluster, run the join command that init printed on the first host."
  echo "For details, see /usr/share/doc/seatkeeper/deploy/install.md."
fi
