/* Platform-specific functions, which posix.c, signals.c and windows.c implement. */
#ifndef SEATKEEPER_PLATFORM_H
#define SEATKEEPER_PLATFORM_H

/* The static library hides its functions, so that a plug-in neither exports nor replaces them. */
#if defined(_WIN32) && defined(SEATKEEPER_SHARED)
#define SEATKEEPER_API __declspec(dllexport)
#elif !defined(_WIN32) && !defined(SEATKEEPER_SHARED)
#define SEATKEEPER_API __attribute__((visibility("hidden")))
#endif
#include "../core/call.h"

#pragma GCC visibility push(hidden)

/* The reasons why the library may be unable to start. */
extern const seatkeeper_error seatkeeper_no_memory, seatkeeper_no_threads, seatkeeper_no_files;

/* Prevents the module that contains the library from being unloaded. */
void seatkeeper_platform_pin(void);

/* Allocates zeroed memory that is shared with forked children. Returns NULL on failure. */
void *seatkeeper_platform_share(size_t size);

/*
 * Starts the Go runtime and a thread that runs serve, and returns NULL. If it returns an error,
 * nothing was started and it can be called again.
 */
const seatkeeper_error *seatkeeper_platform_start(void *(*serve)(void *));

/*
 * Stores a NULL-terminated list of the environment variables in *copy, which the caller must free.
 * It stores NULL on a platform where Go sees changes by itself. Returns false if memory runs out.
 */
bool seatkeeper_platform_environment(char ***copy);

/*
 * Fills each of the descriptors 0 to 2 that is closed with a placeholder. Otherwise one of the
 * library's connections or files could get that number, and receive the program's output.
 */
void seatkeeper_platform_guard_stdio(void);

/* Returns whether this process was forked from one in which the library had started. */
bool seatkeeper_platform_forked(void);

/*
 * Returns an error if the library's threads no longer exist in this process, as after a fork.
 * Otherwise returns NULL.
 */
const seatkeeper_error *seatkeeper_platform_gone(void);

/* Installs handlers that release all seats before a signal terminates the process. */
void seatkeeper_platform_hook_signals(void);

/*
 * Makes library calls block, including the one in the exit handler. The program could otherwise see
 * a lost seat or an interrupted system call, and exit with its own status instead of the signal's.
 * A signal handler can call this function.
 */
void seatkeeper_announce_ending(void);

/*
 * Releases all seats before the calling thread lets a signal terminate the process. It returns
 * after 3 seconds even if the Go runtime is stuck. From then on, calls on other threads block.
 */
void seatkeeper_begin_ending(void);

/* Unblocks the calls that these two functions blocked, because the process did not exit. */
void seatkeeper_cancel_ending(void);

#pragma GCC visibility pop

#endif
