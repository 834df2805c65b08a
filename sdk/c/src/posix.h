/* Functions that the source files for Linux and macOS share. */
#ifndef SEATKEEPER_POSIX_H
#define SEATKEEPER_POSIX_H

#include "platform.h"

#pragma GCC visibility push(hidden)

/* Opens the pipe through which signal handlers wake seatkeeper_await_signals, or closes it. */
bool seatkeeper_open_signal_pipe(void);
void seatkeeper_close_signal_pipe(void);

/* The main function of the thread that releases the seats when a signal arrives. */
void *seatkeeper_await_signals(void *unused);

/* Starts the library's threads and leaves them idle. Returns false if not all of them start. */
bool seatkeeper_reserve_threads(void);
void seatkeeper_release_threads(void);

/* Runs a function on one of the reserved threads, or on a new thread if none is left. */
void seatkeeper_run_thread(void *(*run)(void *), void *argument);

/*
 * Starts the Go runtime and returns NULL. If the runtime would run into a resource limit, it
 * returns an error instead and starts nothing.
 */
const seatkeeper_error *seatkeeper_start_runtime(void);

/* Sets aside the memory that the Go runtime needs on Linux. Returns false if a limit forbids it. */
bool seatkeeper_reserve_memory(void);

/* Marks the calling thread as one of the library's, for seatkeeper_watch_program on Linux. */
void seatkeeper_name_thread(void);

/* The main function of the thread that exits the process after the program's last thread. */
void *seatkeeper_watch_program(void *unused);

#pragma GCC visibility pop

#endif
