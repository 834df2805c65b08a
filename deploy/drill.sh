#!/usr/bin/env bash
# drill.sh ROOT.tar PACKAGE.deb IMAGE.tar implements make test-runbook. It prepares a private network, on which the tests
# boot hosts with systemd-nspawn from copies of ROOT.tar.
set -euo pipefail
umask 022
[ "$(id -u)" = 0 ] || { echo 'the runbook tests need root' >&2; exit 1; }
for need in systemd-nspawn:systemd-container ip:iproute2; do
  command -v "${need%:*}" >/dev/null || { echo "${need%:*} is missing: apt-get install ${need#*:}" >&2; exit 1; }
done

# Each host gets a cgroup below these. A machine with both cgroup versions has two hierarchies that track processes.
own_cgroup() { sed -n "s/^[0-9]*:$1://p" /proc/self/cgroup; }
if [ -e /sys/fs/cgroup/cgroup.procs ]; then
  cgroups=("/sys/fs/cgroup$(own_cgroup '')/runbook-$$")
else
  cgroups=("/sys/fs/cgroup/unified$(own_cgroup '')/runbook-$$" "/sys/fs/cgroup/systemd$(own_cgroup name=systemd)/runbook-$$")
fi
work=$PWD/bin/drill
clean_up() {
  jobs -pr | xargs -r kill -KILL
  # A cgroup cannot be removed until its processes have exited.
  for cgroup in "${cgroups[@]}"; do
    for _ in $(seq 60); do
      [ -d "$cgroup" ] || break
      find "$cgroup" -depth -type d -delete 2>/dev/null || sleep 0.5
    done
  done
  rm -rf --one-file-system "$work"
}
trap clean_up EXIT
rm -rf --one-file-system "$work"
mkdir -p "$work/admin"
deploy/cleanroot.sh unpack "$1" "$work/root"
cp "$2" "$work/admin/seatkeeper.deb"
cp "$3" "$work/admin/image.tar"
cp -r cmd/seatkeeper/e2e/testdata/systemd "$work/bin"
go test -vet=off -c -o "$work/e2e.test" ./cmd/seatkeeper/e2e

# The package of a simulated next release has a higher version, and a program that supports one more log command.
dpkg-deb --raw-extract "$2" "$work/next"
mv "$work/next/usr/bin/seatkeeper" "$work/bin"
go build -tags hashicorpmetrics,nextversion -ldflags '-s -w -X main.version=next' -o "$work/next/usr/bin/seatkeeper" ./cmd/seatkeeper
rm "$work/next/DEBIAN/md5sums"
sed -i 's/^Version: .*/&+next/' "$work/next/DEBIAN/control"
dpkg-deb -Znone --build "$work/next" "$work/admin/next.deb" >/dev/null

echo "${cgroups[@]}" >"$work/cgroups"
touch "$work/admin/exported"
cd cmd/seatkeeper/e2e
# The hosts, their mounts and their network disappear with these namespaces, even if the tests fail or are killed.
# shellcheck disable=SC2016 # the inner shell expands it
unshare --net --mount-proc --propagation private --pid --fork --kill-child bash -ec '
  mount --bind "$1" /mnt
  mount -t tmpfs -o mode=755 run /run
  ip link set lo up
  ip link add lan address 02:00:00:00:00:fe up type bridge
  ip address add 10.9.0.254/16 dev lan
  /mnt/e2e.test -test.v -test.timeout 20m -test.run "^TestRunbook" -runbook
  exit # keeps this shell as the first process, which reaps orphans' bash "$work" &
wait $! # unlike a command in the foreground, this lets a signal start the cleanup at once
