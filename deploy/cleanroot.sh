#!/usr/bin/env bash
# Builds and unpacks a minimal Debian root file system for testing the packages. Needs root.
#   cleanroot.sh make FILE.tar [PACKAGE,…]     build it from the mirror that this machine's apt uses
#   cleanroot.sh unpack FILE.tar DIR           unpack a fresh copy into DIR
set -euo pipefail
umask 022

usage() { sed -n '2,4s/^# *//p' "$0" >&2; exit 2; }

# mirror_of prints the URL of the mirror from which this machine's apt fetches a suite.
mirror_of() {
  # shellcheck disable=SC2016 # apt expands it
  apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' "Codename: $1" 'Component: main' | sed -n 1p
}

make_root() {
  local file=$1 with=${2:-} suite mirror work
  command -v debootstrap >/dev/null || { echo "debootstrap is missing: apt-get install debootstrap" >&2; exit 1; }
  # shellcheck source=/dev/null
  suite=$(. /etc/os-release && echo "$VERSION_CODENAME")
  mirror=$(mirror_of "$suite")
  [ -n "$mirror" ] || { apt-get update -qq && mirror=$(mirror_of "$suite"); }
  [ -n "$mirror" ] || { echo "apt has no mirror for $suite: check /etc/apt/sources.list.d" >&2; exit 1; }
  mkdir -p "$(dirname "$file")"
  work=$(mktemp -d "$file.XXXXXX")
  # shellcheck disable=SC2064 # expand now, because the local variable is gone when the trap runs
  trap "rm -rf --one-file-system '$work'" EXIT
  # Skip syncing to disk, because the result can always be rebuilt.
  mkdir -p "$work/root/etc/dpkg/dpkg.cfg.d"
  echo force-unsafe-io >"$work/root/etc/dpkg/dpkg.cfg.d/unsafe"
  if ! debootstrap --variant=minbase ${with:+--include="$with"} "$suite" "$work/root" "$mirror" >"$work/log" 2>&1; then
    tail -n 20 "$work/log" "$work/root/debootstrap/debootstrap.log" >&2 || true
    exit 1
  fi
  rm -rf "$work/root/var/cache/apt" "$work/root/var/lib/apt/lists"
  tar -C "$work/root" --one-file-system -cf "$work/root.tar" .
  mv "$work/root.tar" "$file"
}

case "${1:-} $#" in
make\ 2 | make\ 3) make_root "$2" "${3:-}" ;;
unpack\ 3) mkdir -p "$3" && tar -C "$3" --numeric-owner -xpf "$2" ;;
*) usage ;;
esac
