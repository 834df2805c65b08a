#!/usr/bin/env bash
# Usage: pack.sh DIRECTORY ARCHIVE
# Packs the contents of a staging directory, as a tar file with gzip or else as a zip file. It first resets their modes and
# times, so that the archive depends only on their names and contents, and on SOURCE_DATE_EPOCH.
set -euo pipefail
export LC_ALL=C TZ=UTC

archive=$(realpath "$2")
cd "$1"
chmod -R u=rwX,go=rX,a-s .
find . -exec touch --no-dereference --date="@$SOURCE_DATE_EPOCH" {} +
case $archive in
*.tar.gz | *.tgz) tar --create --format=gnu --sort=name --owner=0 --group=0 --numeric-owner -- * | gzip -n >"$archive" ;;
*) python3 -m zipfile --create "$archive" ./* ;;
esac
