/*
 * A host that runs under a resource limit. Usage: limited RESOURCE LIMIT
 *
 * It lowers the soft limit and checks out a seat. If that fails with the reason "system", it prints
 * "refused", raises the limit and tries again. Otherwise it prints "granted", uses up what is left
 * of the resource, and checks that the library still works.
 */
#define _GNU_SOURCE
#include <pthread.h>
#include <seatkeeper.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <unistd.h>

static seatkeeper_session session;

static void require(bool condition, const char *what) {
    if (!condition) {
        fprintf(stderr, "cannot %s (last error: %s)\n", what, seatkeeper_last_error()->message);
        exit(1);
    }
}

static void *idle(void *unused) {
    pause();
    return unused;
}

static void use_up(int resource) {
    const int flags = MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE;
    pthread_t thread;
    if (resource == RLIMIT_NPROC)
        while (pthread_create(&thread, NULL, idle, NULL) == 0) {
        }
    if (resource == RLIMIT_AS || resource == RLIMIT_DATA) {
        void *for_malloc = mmap(NULL, 1 << 18, PROT_READ | PROT_WRITE, flags, -1, 0);
        while (mmap(NULL, 1 << 18, PROT_READ | PROT_WRITE, flags, -1, 0) != MAP_FAILED) {
        }
        munmap(for_malloc, 1 << 18);
    }
}

static void check_out_repeatedly(void) {
    for (int i = 0; i < 20; i++) {
        seatkeeper_seat seat = seatkeeper_checkout(session, "steady", 1, 0, NULL);
        require(seatkeeper_valid(seat) && seatkeeper_renew(seat, NULL), "check out");
        seatkeeper_checkin(seat, NULL);
    }
}

int main(int argc, char **argv) {
    require(argc == 3, "read the arguments");
    int resource = !strcmp(argv[1], "memory")    ? RLIMIT_AS
                   : !strcmp(argv[1], "data")    ? RLIMIT_DATA
                   : !strcmp(argv[1], "threads") ? RLIMIT_NPROC
                                                 : RLIMIT_NOFILE;
    struct rlimit before, lowered;
    getrlimit(resource, &before);
    lowered = (struct rlimit){strtoull(argv[2], NULL, 10), before.rlim_max};
    if (resource == RLIMIT_NPROC && getuid() == 0) /* the limit is per user; root is exempt */
        require(setuid(40000 + getpid() % 20000) == 0, "change the user");
    require(setrlimit(resource, &lowered) == 0, "lower the limit");

    session = seatkeeper_open(NULL, NULL);
    if (session) {
        puts("granted");
        require(seatkeeper_checkout(session, "many", 1, 0, NULL), "check out the first seat");
        use_up(resource);
    } else {
        puts("refused");
        require(!strcmp(seatkeeper_last_error()->reason, "system"), "get the reason \"system\"");
        require(setrlimit(resource, &before) == 0, "raise the limit");
        session = seatkeeper_open(NULL, NULL);
    }
    check_out_repeatedly();
}
