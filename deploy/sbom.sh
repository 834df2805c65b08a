#!/usr/bin/env bash
# Usage: sbom.sh SYFT VERSION FILE...
# Prints a software bill of materials in CycloneDX's JSON format for the given programs, libraries and jars. The result
# depends only on their names and contents, and on SOURCE_DATE_EPOCH.
set -euo pipefail

syft=$(realpath "$1")
version=$2
stage=$(mktemp -d)
trap 'rm -r "$stage"' EXIT
for file in "${@:3}"; do
  platform=$(grep -oE '(linux|windows|darwin)-(amd64|arm64)' <<<"$file" | head -n 1 || true)
  install -D "$file" "$stage/$platform/$(basename "$file")"
done

# Syft cannot recognize the C runtime that is linked into the libraries for Windows.
if compgen -G "$stage/windows-*/*.dll" >/dev/null; then
  mingw=$(echo '__MINGW64_VERSION_MAJOR __MINGW64_VERSION_MINOR __MINGW64_VERSION_BUGFIX' |
    x86_64-w64-mingw32-gcc -include _mingw.h -E -P - | tail -n 1 | tr ' ' .)
  printf '{"bomFormat": "CycloneDX", "specVersion": "1.6", "components": [{"type": "library", "name": "%s", "version": "%s", "purl": "pkg:generic/%s@%s"}]}' \
    mingw-w64 "$mingw" mingw-w64 "$mingw" >"$stage/windows-amd64/runtime.cdx.json"
fi

cd "$stage"
export SYFT_CHECK_FOR_APP_UPDATE=false SYFT_FILE_METADATA_SELECTION=none SYFT_FORMAT_PRETTY=true SYFT_GOLANG_SEARCH_LOCAL_MOD_CACHE_LICENSES=true
"$syft" scan --quiet dir:. --source-name seatkeeper --source-version "$version" --output cyclonedx-json \
  --override-default-catalogers go-module-binary-cataloger,java-archive-cataloger,sbom-cataloger |
  sed -E "/^ *\"serialNumber\":/d; s/^( *\"timestamp\": )\"[^\"]*\"/\1\"$(date --utc --date="@$SOURCE_DATE_EPOCH" +%FT%TZ)\"/"
