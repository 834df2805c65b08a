/* Helpers for the hosts that run one scenario, which their first argument names. */
#ifndef HOST_H
#define HOST_H

#define _GNU_SOURCE
#include <seatkeeper.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

typedef struct {
    const char *name;
    void (*run)(void);
} scenario;

/* A copy of standard error, which some scenarios close. */
static int errors = STDERR_FILENO;

static inline void require(bool condition, const char *what) {
    if (!condition) {
        dprintf(errors, "failed: %s (last error: %s)\n", what, seatkeeper_last_error()->message);
        exit(1);
    }
}

static inline pid_t this_thread(void) { return (pid_t)syscall(SYS_gettid); }

static inline seatkeeper_seat check_out(const char *const *options) {
    seatkeeper_session session = seatkeeper_open(options, NULL);
    seatkeeper_seat seat = session ? seatkeeper_checkout(session, "steady", 1, 0, NULL) : 0;
    require(seat, "check out");
    return seat;
}

static inline int run_scenario(const scenario *scenarios, int argc, char **argv) {
    errors = dup(STDERR_FILENO);
    while (scenarios->name && (argc < 2 || strcmp(scenarios->name, argv[1]) != 0))
        scenarios++;
    require(scenarios->name, "find the scenario");
    scenarios->run();
    return 0;
}

#endif
