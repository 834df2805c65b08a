#!/usr/bin/env bash
# Usage: check-runtime.sh ARCHIVE GOARCH TESTED-VERSIONS REDIRECTED-FUNCTION...
# Checks what src/linux_runtime.c and library.mk assume about the Go runtime in the archive. objcopy ignores a symbol
# that does not exist, so without this check a new Go release could produce a library that disturbs its host.
set -euo pipefail
archive=$1 arch=$2 tested=$3
shift 3

# Ask in the module's directory, because go.mod can select another toolchain.
{ read -r version; read -r root; } < <(go -C "$(dirname "$0")" env GOVERSION GOROOT)
patched=$(sed -n 's/^toolchain //p' "$(dirname "$0")/go.work")
symbols=$("${NM:-nm}" --print-size "$archive")

fail() {
  echo "cannot build libseatkeeper with $version, because $1." >&2
  echo "Use a tested version of Go ($tested), for example by setting GOTOOLCHAIN=$patched, or adapt sdk/c/src to the new runtime." >&2
  exit 1
}
# has_symbol PATTERN PROBLEM
has_symbol() { grep -Eq "$1\$" <<<"$symbols" || fail "$2"; }
# has_source FILE TEXT PROBLEM ignores white space.
has_source() { [[ $(tr -d ' \t\n' <"$root/src/runtime/$1") == *"${2//[[:space:]]/}"* ]] || fail "$3"; }

has_symbol " [tT] _rt0_${arch}_linux_lib" "its runtime has no entry point _rt0_${arch}_linux_lib"
for function in "$@"; do
  has_symbol " U $function" "its runtime does not call the C function $function"
done
has_symbol " 0*$(printf %x $((65 * 24))) [dD] runtime\\.sigtable" 'runtime.sigtable is not a writable table of 65 entries with 24 bytes each'
has_source signal_unix.go 'type sigTabT struct { flags int32 name string }' 'the entries of runtime.sigtable have other fields'
has_source signal_unix.go 'func blockableSig(sig uint32) bool { flags := sigtable[sig].flags if flags&_SigUnblock != 0 { return false }
  if sig == sigPreempt && preemptMSupported && debug.asyncpreemptoff == 0 { return false }
  if isarchive || islibrary { return true }' 'its runtime has other rules for the signals that its threads block'

if [[ " $tested " != *" $(cut -d. -f1,2 <<<"$version") "* ]]; then
  echo "warning: libseatkeeper was tested with $tested, but not with $version. Run \"make sdk-test\" before you ship it." >&2
fi
