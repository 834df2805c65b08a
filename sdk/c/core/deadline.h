/*
 * The table of deadlines that seatkeeper_valid reads without a lock. The Go part writes it. It is
 * in shared memory, so a forked child sees the renewals and check-ins of its parent.
 */
#ifndef SEATKEEPER_DEADLINE_H
#define SEATKEEPER_DEADLINE_H

#include <stdbool.h>
#include <stdint.h>

#ifdef _WIN32
#include <windows.h>
#else
#include <time.h>
#endif

/* The number of entries. The entry of a seat is at its handle modulo this number. */
enum { DEADLINES = 16384 };

/*
 * A time on two clocks, in nanoseconds. The boot clock keeps running while the machine sleeps, but
 * stops while a virtual machine is paused. Such a pause shows only on the wall clock, which in turn
 * can be set back. A deadline has therefore passed as soon as either clock has reached it.
 */
typedef struct {
    int64_t boot, wall;
} clock_reading;

/* All fields are accessed atomically. seat is 0 if the entry is free. */
typedef struct {
    uint64_t seat;
    clock_reading until;
} deadline;

#ifdef _WIN32
static inline clock_reading read_clocks(void) {
    const int64_t second = 1000000000, unix_epoch = 116444736000000000; /* in units of 100 ns */
    LARGE_INTEGER count, rate;
    FILETIME wall;
    QueryPerformanceFrequency(&rate);
    QueryPerformanceCounter(&count);
    GetSystemTimeAsFileTime(&wall);
    return (clock_reading){
        count.QuadPart / rate.QuadPart * second +
            count.QuadPart % rate.QuadPart * second / rate.QuadPart,
        (((int64_t)wall.dwHighDateTime << 32) + wall.dwLowDateTime - unix_epoch) * 100};
}
#else
static inline clock_reading read_clocks(void) {
    const int64_t second = 1000000000;
    struct timespec boot, wall;
#ifdef CLOCK_BOOTTIME
    if (clock_gettime(CLOCK_BOOTTIME, &boot) != 0) /* some sandboxes lack it */
#endif
        clock_gettime(CLOCK_MONOTONIC, &boot);     /* on macOS, this clock counts sleep */
    clock_gettime(CLOCK_REALTIME, &wall);
    return (clock_reading){boot.tv_sec * second + boot.tv_nsec,
                           wall.tv_sec * second + wall.tv_nsec};
}
#endif

/* Returns whether the table has a deadline for the seat, and that deadline is in the future. */
static inline bool before_deadline(const deadline *table, uint64_t seat) {
    const deadline *entry = &table[seat % DEADLINES];
    if (seat == 0 || __atomic_load_n(&entry->seat, __ATOMIC_ACQUIRE) != seat)
        return false;
    int64_t boot = __atomic_load_n(&entry->until.boot, __ATOMIC_ACQUIRE);
    int64_t wall = __atomic_load_n(&entry->until.wall, __ATOMIC_ACQUIRE);
    if (__atomic_load_n(&entry->seat, __ATOMIC_ACQUIRE) != seat)
        return false; /* the deadline may be that of the entry's next seat */
    clock_reading now = read_clocks();
    return now.boot < boot && now.wall < wall;
}

#endif
