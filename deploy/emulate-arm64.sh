#!/usr/bin/env bash
# emulate-arm64.sh QEMU PROGRAM ARGUMENT... runs an arm64 program, and the programs that it starts, under qemu-user. It registers the
# emulator only in a user namespace of its own, which needs Linux 6.7.
set -euo pipefail
if [ "$1" != --inside ]; then
  exec unshare --map-root-user --net --pid --fork --kill-child --mount-proc "$0" --inside "$@"
fi
qemu=$(realpath "$2")
shift 2
ip link set lo up
mount -t binfmt_misc none /proc/sys/fs/binfmt_misc || { echo 'cannot register the emulator in a user namespace, which needs Linux 6.7' >&2; exit 1; }
# At offset 16, an ELF header has the type of the file (2 is an executable) and its machine (0xb7 is arm64).
printf '%s\n' ':arm64:M:16:\x02\x00\xb7\x00::'"$qemu:" >/proc/sys/fs/binfmt_misc/register
"$@"
exit # keeps this shell as the first process, which reaps orphans
