/* Platform-specific functions, which posix.c and windows.c implement. */
#ifndef SEATKEEPER_PLATFORM_H
#define SEATKEEPER_PLATFORM_H

#ifdef SEATKEEPER_DLL
#define SEATKEEPER_API __declspec(dllexport)
#endif
#include "../include/seatkeeper.h"

#pragma GCC visibility push(hidden)

/* Starts the Go runtime and a thread that runs serve. It is called once. */
bool seatkeeper_platform_start(void *(*serve)(void *));

/*
 * Returns an error if the library's threads no longer exist in this process, as after a fork.
 * Otherwise returns NULL.
 */
const seatkeeper_error *seatkeeper_platform_gone(void);

/* Installs handlers that release all seats before a signal terminates the process. */
void seatkeeper_platform_hook_signals(void);

/*
 * Releases all seats before the calling thread lets a signal terminate the process. From then on,
 * library calls on other threads block. If they returned, the program would see a lost seat and
 * exit with its own status instead of the signal's.
 */
void seatkeeper_begin_ending(void);

/* Unblocks the calls that seatkeeper_begin_ending blocked, because the process did not exit. */
void seatkeeper_cancel_ending(void);

#pragma GCC visibility pop

#endif
