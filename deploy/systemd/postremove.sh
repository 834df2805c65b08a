#!/bin/sh
# Keep the data and the configuration, because they may be the last copy of a cluster.
set -e
if [ -d /run/systemd/system ]; then
  systemctl daemon-reload
fi
