// Package scheduler implements "seatkeeper scheduler", which books seats for the jobs of Slurm, PBS, LSF and Grid
// Engine. Each scheduler has one file that reads its requests and runs its commands. The scripts in deploy/examples
// call these commands with a clean environment, and translate their exit codes for the scheduler.
package scheduler
