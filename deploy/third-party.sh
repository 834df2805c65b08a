#!/bin/sh
# Usage: third-party.sh [BUILD-FLAG...] PACKAGE...
# Prints the license texts of Go and of all modules that are linked into the packages. It fails if a
# module has no license text, because that module could not be redistributed.
# SYSTEMS lists the operating systems to cover, and NOTICE_FILES the licenses of other software to add.
set -eu
export LC_ALL=C

# texts NAME DIR prints every license file below DIR, because some modules bundle third-party code
# under a separate license.
texts() {
  files=$(cd "$2" && find . -name testdata -prune -o -type f ! -name '*.go' \
    \( -iname 'licen[cs]e*' -o -iname 'copying*' -o -iname 'notice*' -o -iname patents \) -print | sort)
  if [ -z "$files" ]; then
    echo "$1 has no license text in $2" >&2
    exit 1
  fi
  echo "$files" | while read -r file; do
    printf '\n======== %s: %s\n\n' "$1" "${file#./}"
    cat "$2/$file"
  done
}

modules=$(for system in ${SYSTEMS:-$(go env GOOS)}; do
  GOOS=$system go list -deps -f '{{with .Module}}{{if not .Main}}{{.Path}}@{{.Version}} {{.Dir}}{{end}}{{end}}' "$@" || exit
done)
echo 'Seatkeeper contains the software below, unchanged. To get the source of a module:'
echo 'go mod download -json MODULE@VERSION'
printf '\n======== %s: LICENSE\n\n' "$(go env GOVERSION)"
# Some distributions move Go's LICENSE file. The modules that Go vendors have the same license.
cat "$(go env GOROOT)/LICENSE" 2>/dev/null || cat "$(go env GOROOT)/src/vendor/golang.org/x/sys/LICENSE"
echo "$modules" | sort -u | while read -r module dir; do
  [ -z "$module" ] || texts "$module" "$dir"
done
for file in ${NOTICE_FILES:-}; do
  printf '\n======== %s: %s\n\n' "$(basename "$(dirname "$file")")" "$(basename "$file")"
  cat "$file"
done
