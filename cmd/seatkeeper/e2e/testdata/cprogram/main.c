/* This program holds one seat of the feature in its argument, until it is killed. */
#include <seatkeeper.h>
#include <stdio.h>
#include <unistd.h>

int main(int argc, char **argv) {
    seatkeeper_error error;
    seatkeeper_session session = seatkeeper_open(NULL, &error);
    if (!session || !seatkeeper_checkout(session, argv[argc - 1], 1, 0, &error)) {
        fprintf(stderr, "no license: %s\n", error.message);
        return 1;
    }
    for (;;)
        pause();
}
