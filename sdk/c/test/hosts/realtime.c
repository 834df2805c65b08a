/*
 * Checks that seatkeeper_valid neither locks a mutex nor waits for another thread, so that a render
 * loop can call it. It counts these events, because elapsed time depends on the machine's load.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <pthread.h>
#include <seatkeeper.h>
#include <stdio.h>
#include <sys/resource.h>

enum { CHECKS = 10000, MAX_WAITS = CHECKS / 100 }; /* a page fault can also make a thread wait */

static _Thread_local int locks;

/* Replaces the C library's function, to count each thread's calls. */
int pthread_mutex_lock(pthread_mutex_t *mutex) {
    int (*lock)(pthread_mutex_t *);
    *(void **)&lock = dlsym(RTLD_NEXT, "pthread_mutex_lock");
    locks++;
    return lock(mutex);
}

static long voluntary_switches(void) {
    struct rusage usage;
    getrusage(RUSAGE_THREAD, &usage);
    return usage.ru_nvcsw;
}

int main(void) {
    seatkeeper_seat seat = seatkeeper_checkout(seatkeeper_open(NULL, NULL), "steady", 1, 0, NULL);
    if (locks == 0) {
        fputs("the checkout locked no mutex, so the library's locks are not counted\n", stderr);
        return 1;
    }
    locks = 0;
    int valid = 0;
    long before = voluntary_switches();
    for (int i = 0; i < CHECKS; i++)
        valid += seatkeeper_valid(seat);
    long waits = voluntary_switches() - before;
    printf("%d of %d checks were valid, with %d locks and %ld waits\n", valid, CHECKS, locks,
           waits);
    return valid != CHECKS || locks > 0 || waits > MAX_WAITS;
}
