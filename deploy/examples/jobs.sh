# shellcheck shell=sh
# What the scripts of all job schedulers share.
#
# Some schedulers run them with the environment of the job, which its owner chooses. So no setting
# comes from there: the token must not go to an address or a program of that choice.
set -fu
SETTINGS=/etc/seatkeeper-jobs.env
PATH=/usr/local/bin:/usr/bin:/bin
PROGRAM=seatkeeper
FEATURES=
WAIT=10s
BOOK_FOR=15m
# shellcheck source=/dev/null
. "$SETTINGS"

# The statuses of book: the job should be tried again, or it asks for what it cannot have.
LATER=1
NEVER=2

# ask ARGUMENT… runs a command of Seatkeeper with the settings alone.
ask() {
	# shellcheck disable=SC2016 # the inner shell expands them
	env -i PATH="$PATH" /bin/sh -c 'set -a; . "$0"; exec "$@"' "$SETTINGS" "$PROGRAM" --output table "$@" </dev/null
}

# is_feature NAME succeeds if NAME is one of FEATURES.
is_feature() {
	case " $FEATURES " in
	*" $1 "*) return 0 ;;
	esac
	return 1
}

# book JOB USER RESOURCES books those of the resources, a list of NAME or NAME=COUNT, that are FEATURES.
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
	logger -t seatkeeper-jobs -- "$1: $answer" 2>/dev/null # most schedulers drop the output
	case $answer in
	*' too_many_requested: '* | *' excluded: '* | *' not_included: '*) return "$NEVER" ;;
	esac
	return "$LATER" # also for an outage or a wrong token, which must cost nobody a job
}

# unbook JOB returns the seats of a job that is over. It does not fail, because schedulers would
# punish job or host for that, and the booking runs out anyway.
unbook() {
	ask booking cancel --if-exists --take-back -- "$1" >/dev/null || true
}

# extend reads the names of living jobs, one a line, and extends the bookings that they have.
extend() {
	bookings=$(ask booking list) || return
	{
		sort -u
		printf '%s\n' "$bookings" | awk 'NR > 1 && !seen[$1]++ { print $1 }'
	} | sort | uniq -d | while read -r job; do
		ask booking extend --for "$BOOK_FOR" -- "$job" >/dev/null
	done
}

# free_seats FEATURE prints one number: 0 if the cluster gives none.
free_seats() {
	ask free -- "$1" || echo 0
}
