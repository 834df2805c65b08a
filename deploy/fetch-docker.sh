#!/usr/bin/env bash
# fetch-docker.sh DIR unpacks Docker and Compose into DIR for make test-compose. It installs nothing and starts no service.
# Docker comes from Debian 13, because the version in Debian 12 is too old for the Compose file.
set -euo pipefail
umask 022
dir=$(realpath -m "$1")
mkdir -p "$dir.new"/{lists/partial,root}
trap 'rm -rf "$dir.new"' EXIT
cd "$dir.new"

# shellcheck disable=SC2016 # apt expands it
mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' 'Label: Debian' 'Component: main' | sed -n 1p)
[ -n "$mirror" ] || { echo 'apt has no Debian mirror: run apt-get update' >&2; exit 1; }
echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror trixie main" >sources.list
debian13=(-qq -o "Dir::Etc::SourceList=$PWD/sources.list" -o Dir::Etc::SourceParts=- -o "Dir::State::Lists=$PWD/lists" -o "Dir::Cache=$PWD")
apt-get "${debian13[@]}" update
apt-get "${debian13[@]}" download docker.io docker-cli containerd
# These programs need the system's libraries, so they come from its own release.
apt-get -qq download runc
for deb in *.deb; do dpkg -x "$deb" root; done

micromamba create -y -q -p "$PWD/compose" -c conda-forge docker-compose
install -D "$(find compose -type f -name docker-compose -print -quit)" root/cli-plugins/docker-compose
mv root "$dir"
