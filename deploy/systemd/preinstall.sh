#!/bin/sh
# Creates the service accounts before the files are unpacked, because the group seatkeeper owns /etc/seatkeeper.
set -e
for name in seatkeeper seatkeeper-agent; do
  groupadd --system --force "$name"
  id "$name" >/dev/null 2>&1 || useradd --system --gid "$name" --no-create-home --home-dir "/var/lib/$name" --shell /usr/sbin/nologin "$name"
done
