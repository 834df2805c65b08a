/* What differs between systems: posix.c or windows.c. */
#ifndef SEATKEEPER_PLATFORM_H
#define SEATKEEPER_PLATFORM_H

#ifdef SEATKEEPER_DLL
#define SEATKEEPER_API __declspec(dllexport)
#endif
#include "../include/seatkeeper.h"

#pragma GCC visibility push(hidden)

/* Starts Go's runtime, and a thread that runs serve. Called once. */
bool seatkeeper_platform_start(void *(*serve)(void *));

/* Why the library's threads do not exist in this process any more, or NULL. */
const seatkeeper_error *seatkeeper_platform_gone(void);

/* Has seats go back at the signals that would end the process. */
void seatkeeper_platform_hook_signals(void);

/*
 * Gives back all seats, for a thread that then lets a signal end the process. From here on calls
 * of other threads do not return: they would report a lost seat and exit with the wrong status.
 */
void seatkeeper_begin_ending(void);

/* Lets these calls return, because the process has survived. */
void seatkeeper_cancel_ending(void);

#pragma GCC visibility pop

#endif
