#!/bin/sh
# Creates the service accounts, and lets the server read its configuration directory. An upgrade does not
# restart a running node, because the operator must restart the nodes one at a time (see upgrades.md).
set -e
if command -v systemd-sysusers >/dev/null 2>&1; then
  systemd-sysusers /usr/lib/sysusers.d/seatkeeper.conf
else
  for name in seatkeeper seatkeeper-agent; do
    id "$name" >/dev/null 2>&1 || useradd --system --user-group --no-create-home --home-dir "/var/lib/$name" --shell /usr/sbin/nologin "$name"
  done
fi
chgrp seatkeeper /etc/seatkeeper
if [ -d /run/systemd/system ]; then
  systemctl daemon-reload
fi
if [ ! -e /etc/seatkeeper/seatkeeper.yaml ]; then
  echo "Seatkeeper is installed but not configured. To start a node:"
  echo "  1. Create the configuration file: seatkeeper config init /etc/seatkeeper/seatkeeper.yaml && chown seatkeeper: /etc/seatkeeper/seatkeeper.yaml"
  echo "  2. Edit the file. See /usr/share/doc/seatkeeper/install.md."
  echo "  3. Start the service: systemctl enable --now seatkeeper"
fi
