# shellcheck shell=sh
# Settings and functions that the scripts of all job schedulers share.
#
# Some schedulers run the scripts with the job's environment, which the job's owner controls. The scripts
# therefore take no settings from the environment. Otherwise a user could have the access token sent to
# their own server or program.
set -fu
SETTINGS=/etc/seatkeeper-jobs.env
PATH=/usr/local/bin:/usr/bin:/bin
PROGRAM=seatkeeper
FEATURES=
WAIT=10s
BOOK_FOR=15m
# shellcheck source=/dev/null
. "$SETTINGS"

# Return codes of book. LATER means that the job should be requeued, and NEVER that it cannot get its seats.
LATER=1
NEVER=2

# ask ARGUMENT… runs a Seatkeeper command in an environment that has only the settings.
ask() {
	# shellcheck disable=SC2016 # the inner shell expands these variables
	env -i PATH="$PATH" /bin/sh -c 'set -a; . "$0"; exec "$@"' "$SETTINGS" "$PROGRAM" --output table "$@" </dev/null
}

# is_feature NAME succeeds if NAME is one of FEATURES.
is_feature() {
	case " $FEATURES " in
	*" $1 "*) return 0 ;;
	esac
	return 1
}

# book JOB USER RESOURCES books a job's seats. RESOURCES is a list of NAME or NAME=COUNT.
# Names that are not in FEATURES are ignored.
book() {
	seats=
	for resource in $(printf %s "$3" | tr , ' '); do
		if is_feature "${resource%%=*}" && [ "${resource#*=}" != 0 ]; then
			seats=$seats,$resource
		fi
	done
	[ -n "$seats" ] || return 0
	answer=$(ask booking create --user="$2" --for "$BOOK_FOR" --wait "$WAIT" -- "$1" "${seats#,}" 2>&1) && return 0
	printf '%s\n' "$answer" >&2
	logger -t seatkeeper-jobs -- "$1: $answer" 2>/dev/null # most schedulers discard a script's output
	case $answer in
	*' too_many_requested: '* | *' excluded: '* | *' not_included: '*) return "$NEVER" ;;
	esac
	return "$LATER" # an outage or an invalid access token must not terminate the job
}

# unbook JOB releases the seats of a finished job. It always succeeds, because a scheduler would
# mark the job or the host as failed, and the booking expires anyway.
unbook() {
	ask booking cancel --if-exists --take-back -- "$1" >/dev/null || true
}

# extend reads the names of active jobs from stdin, one per line, and extends their bookings.
extend() {
	bookings=$(ask booking list) || return
	{
		sort -u
		printf '%s\n' "$bookings" | awk 'NR > 1 && !seen[$1]++ { print $1 }'
	} | sort | uniq -d | while read -r job; do
		ask booking extend --for "$BOOK_FOR" -- "$job" >/dev/null
	done
}

# free_seats FEATURE prints the number of free seats, or 0 if the request fails.
free_seats() {
	ask free -- "$1" || echo 0
}
