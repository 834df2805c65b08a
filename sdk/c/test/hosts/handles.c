/* Checks seatkeeper_valid with more seats than the table of deadlines has entries. */
#include <seatkeeper.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { SEATS = 16384 + 100, HOUR_MS = 3600000 };

static void require(bool condition, const char *what) {
    if (!condition) {
        fprintf(stderr, "%s (last error: %s)\n", what, seatkeeper_last_error()->message);
        exit(1);
    }
}

static bool is_closed(seatkeeper_seat seat) {
    return !seatkeeper_valid(seat) && !strcmp(seatkeeper_last_error()->reason, "closed");
}

int main(void) {
    static seatkeeper_seat seats[SEATS];
    seatkeeper_session session = seatkeeper_open(NULL, NULL);
    seatkeeper_seat stale = seatkeeper_checkout(session, "steady", 1, 0, NULL);
    /* Checkouts of a borrowed seat are fast, because they do not use the network. */
    require(seatkeeper_borrow(stale, HOUR_MS, NULL), "cannot borrow");
    seatkeeper_seat kept = seatkeeper_checkout(session, "steady", 1, 0, NULL);
    seatkeeper_checkin(stale, NULL);
    for (int i = 0; i < SEATS; i++)
        seats[i] = seatkeeper_checkout(session, "steady", 1, 0, NULL);
    for (int i = 0; i < SEATS; i++)
        require(seatkeeper_valid(seats[i]), "an open seat is not valid");
    require(is_closed(stale) && is_closed(0) && is_closed(session), "a stale handle is valid");
    require(seatkeeper_return(kept, NULL), "cannot return the seat");
    for (int i = 0; i < SEATS; i += 97)
        require(!seatkeeper_valid(seats[i]), "a returned seat is valid");
}
