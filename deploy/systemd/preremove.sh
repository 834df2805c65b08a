#!/bin/sh
# $1 is "remove" (deb) or 0 (rpm) when the package is being removed. Any other value means an upgrade.
set -e
case "$1" in
remove | 0)
  if [ -d /run/systemd/system ]; then
    systemctl disable --now seatkeeper || true
    systemctl disable --now seatkeeper-agent || true
    systemctl disable --now seatkeeper-slurm-sync.timer || true
    for scheduler in slurm pbs lsf gridengine; do
      systemctl disable --now "seatkeeper-extend@$scheduler.timer" || true
    done
  fi
  ;;
esac
