/*
 * Prints the time and memory that the library at argv[1] costs a program on Linux. Fails if
 * sessions leak memory.
 */
#include <dlfcn.h>
#include <seatkeeper.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#define FUNCTION(name) ((__typeof__(name) *)dlsym(library, #name))

static void *library;

/* Prints the time since the last call, and returns the resident memory in MB. */
static double report(const char *what) {
    static double last;
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    long pages;
    FILE *statm = fopen("/proc/self/statm", "r");
    if (!statm || fscanf(statm, "%*d %ld", &pages) != 1)
        exit(1);
    fclose(statm);
    double ms = now.tv_sec * 1e3 + now.tv_nsec / 1e6, mb = pages * sysconf(_SC_PAGESIZE) / 1e6;
    printf("%-22s %8.1f ms %6.1f MB\n", what, last ? ms - last : 0, mb);
    last = ms;
    return mb;
}

static seatkeeper_seat take(seatkeeper_session session) {
    seatkeeper_seat seat = FUNCTION(seatkeeper_checkout)(session, "many", 1, 0, NULL);
    if (!seat)
        exit(1);
    return seat;
}

static double after_sessions(void) {
    for (int i = 0; i < 200; i++) {
        seatkeeper_session session = FUNCTION(seatkeeper_open)(NULL, NULL);
        take(session);
        FUNCTION(seatkeeper_close)(session, NULL);
    }
    return report("200 more sessions");
}

int main(int argc, char **argv) {
    report("without the library");
    if (!(library = dlopen(argv[argc - 1], RTLD_NOW)))
        return 1;
    report("loaded");
    seatkeeper_session session = FUNCTION(seatkeeper_open)(NULL, NULL);
    report("first session");
    seatkeeper_seat seat = take(session);
    report("first seat");
    __typeof__(seatkeeper_valid) *valid = FUNCTION(seatkeeper_valid);
    for (int i = 0; i < 100000; i++)
        valid(seat);
    report("100000 times valid");
    double warm = after_sessions();
    return after_sessions() > 1.25 * warm; /* sanitizers cannot see leaks in Go's heap */
}
