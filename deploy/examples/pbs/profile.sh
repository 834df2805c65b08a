# shellcheck shell=sh
# Leads the programs of a job to its seats: PBS starts jobs in a login shell.
[ -z "${PBS_JOBID:-}" ] || export SEATKEEPER_BOOKING="pbs-$PBS_JOBID"
