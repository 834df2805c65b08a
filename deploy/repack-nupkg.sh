#!/usr/bin/env bash
# Usage: repack-nupkg.sh PACKAGE
# Makes a NuGet package reproducible. NuGet stores the current time, and gives its file of core properties a random name.
set -euo pipefail

stage=$(mktemp -d)
trap 'rm -rf "$stage"' EXIT
python3 -m zipfile --extract "$1" "$stage"
mv "$stage"/package/services/metadata/core-properties/{*,core}.psmdcp
sed -i -E 's|[0-9a-f]+\.psmdcp" Id="[^"]*"|core.psmdcp" Id="Rcore"|' "$stage/_rels/.rels"
"$(dirname "$0")/pack.sh" "$stage" "$1"
