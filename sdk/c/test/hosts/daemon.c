/*
 * Hosts that close their standard descriptors, or that expect the library not to write to them.
 * Usage: daemon SCENARIO
 */
#include "host.h"

#include <errno.h>
#include <fcntl.h>

static void close_stdio(void) {
    for (int fd = 0; fd <= 2; fd++)
        close(fd);
}

/* The descriptors must act as if they were closed, and the program must be able to replace them. */
static void use_stdio(seatkeeper_seat seat) {
    char byte = '\n';
    for (int fd = 1; fd <= 2; fd++)
        require(write(fd, &byte, 1) < 0 && errno == EBADF, "get EBADF from a write");
    require(read(0, &byte, 1) < 0 && errno == EBADF, "get EBADF from a read");
    for (int fd = 0; fd <= 2; fd++)
        require(fcntl(fd, F_GETFD) & FD_CLOEXEC, "keep the descriptor from children");
    int null = open("/dev/null", O_RDWR);
    for (int fd = 0; fd <= 2; fd++)
        require(dup2(null, fd) == fd && write(fd, &byte, 1) == 1, "replace the descriptor");
    require(seatkeeper_renew(seat, NULL), "renew the seat");
}

static void before_open(void) {
    close_stdio();
    use_stdio(check_out(NULL));
}

static void before_checkout(void) {
    seatkeeper_session session = seatkeeper_open(NULL, NULL);
    close_stdio();
    use_stdio(seatkeeper_checkout(session, "steady", 1, 0, NULL));
}

/*
 * The library must reserve the closed descriptors without being called, because it can open a new
 * connection at any time.
 */
static void after_checkout(void) {
    seatkeeper_seat seat = check_out(NULL);
    close_stdio();
    while (fcntl(2, F_GETFD) < 0)
        usleep(10000);
    use_stdio(seat);
}

static void verifying(void) {
    check_out((const char *[]){getenv("KEY_OPTION"), "mark_file=marks", getenv("OPTION"), NULL});
}

int main(int argc, char **argv) {
    const scenario scenarios[] = {{"before-open", before_open},
                                  {"before-checkout", before_checkout},
                                  {"after-checkout", after_checkout},
                                  {"verifying", verifying},
                                  {NULL, NULL}};
    return run_scenario(scenarios, argc, argv);
}
