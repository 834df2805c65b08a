#!/usr/bin/env bash
# Usage: unshare --map-root-user --mount --net --uts offline.sh DIRECTORY COMMAND...
# Runs a command as if on another machine, which has a host name of its own and no network. DIRECTORY/machine-id becomes
# /etc/machine-id. If that file is missing, the machine has no ID.
set -euo pipefail
directory=$1

# A mount cannot remove a file, so replace /etc with a directory of links to everything else.
mkdir "$directory/etc"
mount --no-mtab --rbind /etc "$directory/etc"
mount --no-mtab -t tmpfs none /etc
GLOBIGNORE=$directory/etc/machine-id
ln -s "$directory"/etc/* /etc
if [ -e "$directory/machine-id" ]; then
  touch /etc/machine-id
  mount --no-mtab --bind "$directory/machine-id" /etc/machine-id
fi
if [ -d /var/lib/dbus ]; then
  mount --no-mtab -t tmpfs none /var/lib/dbus # D-Bus keeps a copy of the ID there
fi
hostname "host-$$"
exec "${@:2}"
