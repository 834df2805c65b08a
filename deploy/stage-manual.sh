#!/bin/sh
# Usage: stage-manual.sh SOURCE DESTINATION
# Copies the manual for packaging, and adds the changelog from the directory above it. Other links that leave the
# manual's directory have no target once it is installed, so they become plain text that names the file in the source tree.
set -eu

rm -rf "$2"
mkdir -p "$2"
cp -R "$1/." "$2"
rm -f "$2"/*.go
for page in "$1"/*.md "$1"/*/*.md; do
  name=${page#"$1"/}
  case $name in
    */*) outside='\.\./\.\./' ;;
    *) outside='\.\./' ;;
  esac
  # The loop reads the whole page first, because a link's text can span lines. The first substitution points links
  # to the changelog's copy. The second handles links whose text is the path itself, so that the path is not repeated.
  # shellcheck disable=SC2016 # the backticks are Markdown
  sed -e ':read' -e '$!N' -e '$!b read' \
    -e 's|](\.\./\(\(\.\./\)*CHANGELOG\.md\)|](\1|g' \
    -e 's|\[`\{0,1\}\([^][`]*\)`\{0,1\}\]('"$outside"'\1)|`\1` (in the source tree)|g' \
    -e 's|\[\([^][]*\)\]('"$outside"'\([^)#]*\)[^)]*)|\1 (`\2` in the source tree)|g' \
    "$page" >"$2/$name"
done

sed 's|](docs/|](|g' "$1/../CHANGELOG.md" >"$2/CHANGELOG.md"
chmod -R u=rwX,go=rX "$2"
