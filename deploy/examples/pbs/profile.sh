# shellcheck shell=sh
# Sets SEATKEEPER_BOOKING, so that a job's programs use its booked seats. PBS starts each job in a
# login shell, which reads this file. Jobs that use csh or are submitted with "qsub -- PROGRAM" do
# not read it, and must set the variable themselves.
# shellcheck disable=SC2155 # the prefix is optional
[ -z "${PBS_JOBID:-}" ] || export SEATKEEPER_BOOKING="$(command -p sed 's/#.*//' /etc/seatkeeper-job-prefix 2>/dev/null | command -p tr -cd '!-~')pbs-$PBS_JOBID"
