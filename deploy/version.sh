#!/usr/bin/env bash
# Derives the version of a build, and its spelling in each package format, so that a later build has a higher version.
#   version.sh name               the name of this source: a tag, a commit after a tag as in "git describe", or a hash
#   version.sh date               the day of the commit in UTC, or nothing if it is unknown
#   version.sh semver NAME        for npm, Maven, NuGet and Helm, and for nfpm, which makes Debian's and RPM's from it
#   version.sh python NAME        for wheels
#   version.sh windows NAME       the four numbers of a version resource
set -euo pipefail
cd "$(dirname "$0")/.."

usage() { sed -n '3,7s/^# *//p' "$0" >&2; exit 2; }

# A version resource has only 16 bits for each number.
number='(0|[1-9][0-9]{0,3})'
tag="v$number\.$number\.$number(-(alpha|beta|rc)\.?([1-9][0-9]{0,3}))?"

# "git archive" fills in these values (see .gitattributes).
# shellcheck disable=SC2016
archived_hash='$Format:%H$' archived_time='$Format:%ct$' archived_name='$Format:%(describe:tags=true,abbrev=8,match=v[0-9]*)$'

# Git alone would also find the repository of another project, into which this source was unpacked.
in_git() { [ -e .git ] && git rev-parse --verify --quiet HEAD >/dev/null 2>&1; }
in_archive() { [[ $archived_time =~ ^[0-9]+$ ]]; }

# utc SECONDS FORMAT works with the date command of Linux and with that of macOS.
utc() { date -u -d "@$1" "+$2" 2>/dev/null || date -u -r "$1" "+$2"; }

name() {
  local highest other
  if in_git; then
    # The nearest tag can be a lower one: a candidate on the commit of its release, or a merged fix of an older release.
    highest=$(git -c versionsort.suffix=- tag --no-column --merged HEAD --sort=version:refname | { grep -Ex "$tag" || true; } | tail -n 1)
    # A newer tag of another form names the build too, so that the packages refuse it instead of getting a lower version.
    other=$(git describe --tags --abbrev=0 --match 'v[0-9]*' 2>/dev/null | grep -Evx "$tag" || true)
    if [ -n "$other" ] && [ -n "$highest" ] && git merge-base --is-ancestor "$other" "$highest"; then other=''; fi
    git describe --tags --always --dirty --abbrev=8 --match "${other:-${highest:-no tag}}"
  elif [[ $archived_name == v* ]]; then
    echo "$archived_name"
  elif in_archive; then
    echo "${archived_hash:0:8}"
  else
    echo devel
  fi
}

day() {
  if in_git; then
    utc "$(git rev-list --timestamp --max-count=1 HEAD | cut -d ' ' -f 1)" %F
  elif in_archive; then
    utc "$archived_time" %F
  fi
}

# rising_time HASH prints the time of a commit, but at least a second after that of each parent, because a rebase gives many
# commits the same time, and clocks can be wrong. A count of commits would start again in every shallow clone.
rising_time() {
  local commit
  if in_git; then
    commit=$(git rev-parse --verify --quiet "$1^{commit}") || commit=HEAD
    git rev-list --timestamp --parents --topo-order --reverse "$commit" |
      awk '{ t = $1; for (i = 3; i <= NF; i++) if (t <= at[$i]) t = at[$i] + 1; at[$2] = t } END { printf "%.0f\n", t }'
  elif in_archive; then
    echo "$archived_time"
  else
    echo 0
  fi
}

# spell FORMAT NAME
spell() {
  local name=${2%-dirty} dirty='' major=0 minor=0 patch=0 stage='' candidate='' commits='' hash='' steps post source
  [ "$name" = "$2" ] || dirty=dirty

  if [[ $name =~ ^$tag(-(0|[1-9][0-9]{0,8})-(g[0-9a-f]{7,40}))?$ ]]; then
    major=${BASH_REMATCH[1]} minor=${BASH_REMATCH[2]} patch=${BASH_REMATCH[3]}
    stage=${BASH_REMATCH[5]} candidate=${BASH_REMATCH[6]} commits=${BASH_REMATCH[8]} hash=${BASH_REMATCH[9]}
    steps=${commits:-0} post=${commits:-0}
  elif [[ $name =~ ^[0-9a-f]{7,40}$ ]]; then
    # The day and the time are two numbers, because NuGet has only 32 bits for each. A semantic version allows no leading
    # zero in a number, which is also the reason for the "g".
    post=$(utc "$(rising_time "$name")" %Y%m%d%H%M%S)
    steps=${post:0:8}.$((10#${post:8})) hash=g$name
  elif [ "$name" = devel ]; then
    steps=0 post=0 hash=devel
  else
    echo "VERSION is \"$2\", which cannot be the version of a package: set VERSION to one like v1.2.3 or v1.2.3-rc.1" >&2
    exit 1
  fi

  source=$hash${hash:+${dirty:+.}}$dirty

  # For Python, a development build is a post-release, because pip would prefer any older wheel to a prerelease.
  if [ "$1" = python ]; then
    case $stage in alpha) stage=a ;; beta) stage=b ;; esac
    echo "$major.$minor.$patch$stage$candidate${source:+.post$post+$source}"
    return
  fi

  # Semantic versions have no post-releases, so the build follows the last candidate, or else "alpha.0" of the next patch
  # release. It cannot be called "dev", because Maven sorts unknown words after the release.
  if [ -n "$source" ] && [ -z "$stage" ]; then
    patch=$((patch + 1)) stage=alpha candidate=0
  fi

  case $1 in
  semver) echo "$major.$minor.$patch${stage:+-$stage.$candidate}${source:+.$steps.$source}" ;;
  # An installer replaces a DLL only with a higher version, so the last number puts a release after its prereleases.
  windows) if [ -n "$stage" ]; then echo "$major,$minor,$patch,0"; else echo "$major,$minor,$patch,1"; fi ;;
  esac
}

case "${1:-} $#" in
name\ 1) name ;;
date\ 1) day ;;
semver\ 2 | python\ 2 | windows\ 2) spell "$1" "$2" ;;
*) usage ;;
esac
