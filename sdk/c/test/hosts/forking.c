/*
 * A host that holds a seat and forks. Its arguments are the options of its session.
 *
 * It responds to each command with a line. The parent reads "take FEATURE", "fork", "renew",
 * "borrow", "return", "checkin", "close" and "remaining" from its standard input. The child reads
 * from descriptor 3 and writes to descriptor 4. Its commands are:
 *
 *     valid    respond with "true" or the reason
 *     suspend  the same, as if the machine had slept for a day and the wall clock had stood still
 *     pause    the same, as if a virtual machine had been paused for a day
 *     watch    respond with "ok", check constantly until the next command, and then report whether
 *              the seat was valid all the time
 */
#define _GNU_SOURCE
#include <poll.h>
#include <seatkeeper.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

enum { HOUR_MS = 3600000, DAY = 86400, CHILD_IN = 3, CHILD_OUT = 4 };

static seatkeeper_session session;
static seatkeeper_seat seat;
static clockid_t advanced_clock = -1;

/* Replaces the C library's function, so that the child can advance one of its clocks. */
int clock_gettime(clockid_t clock, struct timespec *now) {
    int result = (int)syscall(SYS_clock_gettime, clock, now);
    now->tv_sec += clock == advanced_clock ? DAY : 0;
    return result;
}

static void serve_as_child(void) {
    FILE *in = fdopen(CHILD_IN, "r");
    char command[64];
    while (fgets(command, sizeof command, in)) {
        advanced_clock = !strcmp(command, "suspend\n") ? CLOCK_BOOTTIME
                         : !strcmp(command, "pause\n") ? CLOCK_REALTIME
                                                       : -1;
        bool valid = seatkeeper_valid(seat);
        if (!strcmp(command, "watch\n")) {
            dprintf(CHILD_OUT, "ok\n");
            while (poll(&(struct pollfd){.fd = CHILD_IN, .events = POLLIN}, 1, 0) == 0)
                valid = valid && seatkeeper_valid(seat);
            valid = fgets(command, sizeof command, in) && valid;
        }
        dprintf(CHILD_OUT, "%s\n", valid ? "true" : seatkeeper_last_error()->reason);
    }
    fclose(in);
}

static bool start_child(void) {
    pid_t child = fork();
    if (child == 0) {
        close(STDOUT_FILENO); /* the test waits for the parent's output to end */
        close(STDERR_FILENO);
        serve_as_child();
        _exit(0);
    }
    return child > 0;
}

static bool run(const char *command) {
    char feature[64];
    if (!strcmp(command, "take"))
        return scanf("%63s", feature) == 1 &&
               (seat = seatkeeper_checkout(session, feature, 1, 0, NULL)) != 0;
    if (!strcmp(command, "fork"))
        return start_child();
    if (!strcmp(command, "renew"))
        return seatkeeper_renew(seat, NULL);
    if (!strcmp(command, "borrow"))
        return seatkeeper_borrow(seat, HOUR_MS, NULL);
    if (!strcmp(command, "return"))
        return seatkeeper_return(seat, NULL);
    if (!strcmp(command, "checkin"))
        return seatkeeper_checkin(seat, NULL);
    return seatkeeper_close(session, NULL);
}

int main(int argc, char **argv) {
    setvbuf(stdout, NULL, _IOLBF, 0);
    session = seatkeeper_open(argc > 1 ? (const char *const *)argv + 1 : NULL, NULL);
    char command[64];
    while (scanf("%63s", command) == 1) {
        if (!strcmp(command, "remaining"))
            printf("%lld\n", (long long)seatkeeper_remaining_ms(seat));
        else
            puts(run(command) ? "ok" : seatkeeper_last_error()->reason);
    }
}
