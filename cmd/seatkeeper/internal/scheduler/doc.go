// Package scheduler implements "seatkeeper scheduler", which books seats for the jobs of Slurm, PBS, LSF and Grid
// Engine. Each scheduler has one file that reads its requests and runs its commands. The scripts in deploy/examples
// call these commands with a clean environment, and translate their exit codes for the scheduler.
//
// The commands that report free seats include the seats that are reserved for a waiting job's user or project, or for an
// execution host. A scheduler has only one count for each feature, so it may start another job for those seats. That job
// is requeued.
package scheduler
