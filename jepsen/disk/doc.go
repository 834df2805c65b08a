// Package disk is a FUSE file system that can simulate a power failure. The file system passes all operations through
// to a backing directory, and keeps an undo log (the journal) of the changes that have not been synced. A simulated
// power failure rolls back the unsynced changes.
//
// A journal record is one change: a write, a truncation, or a change to a directory entry. An fsync of a file makes
// only the file's contents durable. An fsync of a directory makes only the directory's entries durable.
//
// Synced changes survive a power failure, and all others may be lost. POSIX guarantees only that synced
// changes survive. ext4 guarantees more, so a program that is correct on this disk is also correct on ext4.
//
// The disk can also be slow, hang, return errors, be full, or ignore fsync. The disk counts the operations that each
// fault affects.
package disk
