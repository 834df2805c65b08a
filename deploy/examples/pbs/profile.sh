# shellcheck shell=sh
# Leads the programs of a job to its seats: PBS starts jobs in a login shell. Jobs of csh users
# and those of "qsub -- PROGRAM" do not read this file, and must set the variable themselves.
[ -z "${PBS_JOBID:-}" ] || export SEATKEEPER_BOOKING="pbs-$PBS_JOBID"
