/* Checks a seat out and in, and then writes past a heap block, which Valgrind must report. */
#include <seatkeeper.h>

#include <stdio.h>
#include <stdlib.h>

int main(int argc, char **argv) {
    (void)argv;
    const char *patient[] = {"timeout_ms=120000", "attempt_timeout_ms=60000", NULL};
    seatkeeper_session session = seatkeeper_open(patient, NULL);
    seatkeeper_seat seat = seatkeeper_checkout(session, "steady", 1, 0, NULL);
    if (!seat || !seatkeeper_checkin(seat, NULL)) {
        puts(seatkeeper_last_error()->message);
        return 1;
    }

    volatile char *block = malloc(argc);
    block[argc] = 0;
    free((char *)block);
    return 0;
}
