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
PROJECT_FROM=
HOST_DOMAIN=
LICENSE_SERVER=
# The prefix has its own file, because jobs need it and cannot read the settings. The filters drop comments, line ends and a byte order mark.
JOB_PREFIX=$(command -p sed 's/#.*//' /etc/seatkeeper-job-prefix 2>/dev/null | command -p tr -cd '!-~') || true
# shellcheck source=/dev/null
. "$SETTINGS"

# name_of DEFINITION sets "resource" to the name in a definition such as cad, cad:VARIANT=pro or cadpro=cad:VARIANT=pro.
name_of() {
	resource=${1%%=*}
	[ "$resource" = "$1" ] || resource=${resource%:*}
}

# From here on, FEATURES has only the names of the resources.
DEFINITIONS=$FEATURES
FEATURES=
for definition in $DEFINITIONS; do
	name_of "$definition"
	FEATURES="${FEATURES:+$FEATURES }$resource"
done

# definitions_of NAME prints the definitions of a resource in the settings, or the name if it has none.
definitions_of() (
	found=
	for definition in $DEFINITIONS; do
		name_of "$definition"
		[ "$resource" != "$1" ] || [ "$found" = "$definition" ] || found="${found:+$found }$definition"
	done
	printf '%s\n' "${found:-$1}"
)

# Return codes of job_prolog and book. LATER means that the job should be requeued, and NEVER that it cannot get its seats.
LATER=1
NEVER=2

# with_settings VARIABLES ARGUMENT… runs a Seatkeeper command in an environment that has only the settings
# and the listed variables.
with_settings() (
	names=$1
	shift
	# shellcheck disable=SC2016 # the inner shell expands these variables
	set -- /bin/sh -c 'set -a; . "$0"; exec "$@"' "$SETTINGS" "$PROGRAM" --output table "$@"
	for name in $names; do
		if value=$(printenv "$name"); then
			set -- "$name=$value" "$@"
		fi
	done
	exec env -i PATH="$PATH" "$@"
)

# scheduler COMMAND SCHEDULER [ARGUMENT…] runs "seatkeeper scheduler" with the settings as flags. The command
# gets only the variables that describe the job or locate the scheduler.
scheduler() (
	command=$1
	shift
	case $1/$command in
	slurm/*) variables='SLURM_CONF SLURM_CONF_SERVER SLURM_CLUSTER_NAME SLURM_JOB_ID SLURM_ARRAY_JOB_ID SLURM_ARRAY_TASK_ID
		SLURM_JOB_USER SLURM_JOB_NAME SLURM_JOB_COMMENT SLURM_JOB_LICENSES SLURM_JOB_NODELIST
		SLURM_JOB_ACCOUNT SLURM_JOB_PARTITION SLURM_JOB_QOS SLURM_WCKEY' ;;
	pbs/*) variables='PBS_CONF_FILE PBS_SERVER PBS_DEFAULT' ;;
	# A job's owner could use LSF_ENVDIR to make LSF's commands run another program.
	lsf/prolog | lsf/epilog) variables='LSB_JOBID LSB_JOBINDEX LSB_JOBNAME LSFUSER LSB_PROJECT_NAME LSB_QUEUE
		LSB_MCPU_HOSTS LSB_EXEC_RUSAGE LSB_EFFECTIVE_RSRCREQ' ;;
	lsf/*) variables='LSF_ENVDIR LSF_SERVERDIR LSF_LIBDIR LSF_BINDIR' ;;
	gridengine/*) variables='SGE_ROOT SGE_CELL SGE_QMASTER_PORT NSLOTS NHOSTS' ;;
	*) variables= ;;
	esac
	project_from=$PROJECT_FROM prefix=$JOB_PREFIX
	[ "$1" != custom ] || project_from='' prefix=''
	[ "$command/$#" != free/2 ] || set -- "$1" "$(definitions_of "$2")"
	set -- -- "$@"
	case $command in prolog | sync)
		for feature in $FEATURES; do
			for definition in $(definitions_of "$feature"); do set -- --features "$definition" "$@"; done
		done
		;;
	esac
	case $command in prolog) set -- --wait "$WAIT" "$@" ;; esac
	case $command in prolog | extend) set -- --for "$BOOK_FOR" "$@" ;; esac
	case $command in prolog | epilog | extend | sync) set -- ${prefix:+"--prefix=$prefix"} "$@" ;; esac
	case $command in prolog | free | sync)
		set -- ${project_from:+"--project-from=$project_from"} ${HOST_DOMAIN:+"--host-domain=$HOST_DOMAIN"} \
			${LICENSE_SERVER:+"--license-server=$LICENSE_SERVER"} "$@"
		;;
	esac
	with_settings "$variables" scheduler "$command" "$@"
)

# job_prolog SCHEDULER [ARGUMENT…] books a job's seats, and returns 0, LATER or NEVER.
job_prolog() {
	[ -n "$FEATURES" ] || return 0
	answer=$(scheduler prolog "$@" 2>&1 </dev/null) && {
		case $answer in *'seatkeeper: warning:'*) logger -t seatkeeper-jobs -- "$answer" 2>/dev/null ;; esac
		return 0
	}
	set -- $?
	printf '%s\n' "$answer" >&2
	logger -t seatkeeper-jobs -- "$answer" 2>/dev/null # most schedulers discard a script's output
	[ "$1" != 65 ] || return "$NEVER"
	return "$LATER"
}

# job_epilog SCHEDULER [ARGUMENT…] releases the seats of a finished job. It always succeeds, because a
# scheduler would mark the job or the host as failed, and the booking expires anyway.
job_epilog() {
	scheduler epilog "$@" </dev/null || true
}

# The remaining functions are for your own scripts.

# ask ARGUMENT… runs a Seatkeeper command in an environment that has only the settings.
ask() {
	with_settings '' "$@" </dev/null
}

# is_feature NAME succeeds if NAME is one of FEATURES.
is_feature() {
	case " $FEATURES " in
	*" $1 "*) return 0 ;;
	esac
	return 1
}

# book JOB USER RESOURCES books a job's seats, and returns 0, LATER or NEVER. RESOURCES is a list of NAME
# or NAME=COUNT. Names that are not in FEATURES are ignored.
book() {
	resources=$(printf %s "$3" | tr , ' ')
	case $resources in *[![:space:]]*) job_prolog custom "$1" "$2" "$resources" ;; esac
}

# unbook JOB releases the seats of a finished job. It always succeeds.
unbook() {
	job_epilog custom "$1"
}

# extend reads the names of active jobs from stdin, one per line, and extends their bookings.
extend() {
	scheduler extend custom
}

# free_seats FEATURE prints the number of free seats, or 0 if the request fails.
free_seats() {
	case $(definitions_of "$1") in
	*=*) scheduler free custom "$1" </dev/null ;;
	*) ask free -- "$1" ;;
	esac || echo 0
}
