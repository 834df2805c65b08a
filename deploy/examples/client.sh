#!/bin/sh
# An example client of the local agent in POSIX shell. It holds a seat while a command runs.
#
#   client.sh FEATURE COMMAND…
#
# The seat is tied to this shell's process id, so the agent releases it even if the shell is killed.
# The script requires curl. Set SEATKEEPER_AGENT_SOCKET if the agent's socket is not at the default path.
set -eu
socket=${SEATKEEPER_AGENT_SOCKET:-/run/seatkeeper-agent/agent.sock}
feature=$1
shift
agent() { curl --silent --show-error --fail-with-body --unix-socket "$socket" "$@"; }

# Check out a seat, waiting up to a minute for a free one. Inside a job, use the job's booking.
booking=$(printf %s "${SEATKEEPER_BOOKING:-}" | sed 's/["\\]/\\&/g')
job="\"booking\":\"$booking\",\"booking_optional\":true"
if ! answer=$(agent --data "{\"feature\":\"$feature\",\"pid\":$$,\"wait_ms\":60000,$job}" http://agent/v1/checkout); then
	echo "cannot check out a seat of $feature: $answer" >&2
	exit 75
fi
# Check the seat in when the script exits, even after an error.
trap 'agent --data "{\"pid\":$$}" http://agent/v1/checkin >/dev/null' EXIT

"$@"

# Verify that the seat is still valid. A long-running program should do this regularly.
case $(agent "http://agent/v1/session?pid=$$") in
*'"valid":true'*) ;;
*)
	echo "the seat of $feature was lost while the command was running" >&2
	exit 1
	;;
esac
