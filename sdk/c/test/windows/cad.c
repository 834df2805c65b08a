/*
 * A program without the library, for "seatkeeper run". It prints its lease id and whether its seat
 * is borrowed, and exits with 7 at the end of its input.
 */
#include <stdio.h>
#include <stdlib.h>

int main(void) {
    const char *lease = getenv("SEATKEEPER_LEASE_ID");
    printf("%s %s\n", lease ? lease : "none",
           getenv("SEATKEEPER_BORROWED_UNTIL") ? "borrowed" : "floating");
    fflush(stdout);
    while (getchar() != EOF) {
    }
    return 7;
}
