// Package disk keeps the SDK's small files: private to the user, replaced in one step, and
// locked against other processes.
package disk
