#include <seatkeeper.h>
#include <stdio.h>

#define VENDOR_KEY "YOUR_PUBLIC_KEY" // from "seatkeeper license keygen"

int main(void) {
    seatkeeper_error error;
    const char *options[] = {"vendor_key=" VENDOR_KEY, "reacquire=true", NULL};
    seatkeeper_session session = seatkeeper_open(options, &error);
    seatkeeper_seat seat = session ? seatkeeper_checkout(session, "cad", 1, 0, &error) : 0;
    if (!seat) {
        fprintf(stderr, "no license: %s\n", error.message);
        return 1;
    }
    for (int step = 0; step < 3 && seatkeeper_wait_valid(seat, -1, NULL); step++)
        puts("working");
    seatkeeper_close(session, NULL);
}
