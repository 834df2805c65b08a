/* Starts the Go runtime on Linux, and keeps it from changing the program's process. */
#include "posix.h"

#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/auxv.h>
#include <sys/eventfd.h>
#include <unistd.h>

/*
 * The initializer of the Go runtime. library.mk removes it from the constructors, so that the
 * loader does not run it. Starting the runtime later lets a program fork first, and lets the
 * library choose the signal mask that Go's threads inherit.
 */
void seatkeeper_core_start(int argc, char **argv);

/* The Go runtime's table of signals, by number. ../check-runtime.sh checks its layout. */
typedef struct {
    int32_t flags;
    const char *name;
    size_t name_length;
} go_signal;
enum { GO_SIGNALS = 65 };
extern go_signal seatkeeper_core_signals[GO_SIGNALS] __attribute__((visibility("hidden")));

/* The arguments, environment and auxiliary vector for the Go runtime, in the kernel's layout. */
static char **start_vector;
static atomic_bool starting;

static char **make_start_vector(void) {
    static const unsigned long tags[] = {AT_PAGESZ, AT_HWCAP, AT_SECURE, AT_SYSINFO_EHDR};
    enum { TAGS = sizeof tags / sizeof *tags, OWN_ENTRIES = 9 };
    size_t variables = 0;
    while (environ && environ[variables])
        variables++;
    char **vector = calloc(variables + 2 * TAGS + OWN_ENTRIES, sizeof *vector), **next = vector;
    if (!vector)
        return NULL;
    *next++ = "libseatkeeper";
    *next++ = NULL;
    *next++ = "GODEBUG=asyncpreemptoff=1"; /* so that Go needs no preemption signal */
    *next++ = "GOMAXPROCS=2"; /* so that the number of threads does not depend on the machine */
    /* The first entry wins. Settings for Go programs do not apply, and a bad one would be fatal. */
    *next++ = "GOMEMLIMIT=off";
    *next++ = "GOGC=100";
    for (size_t i = 0; i < variables; i++)
        *next++ = environ[i];
    *next++ = NULL;
    for (size_t i = 0; i < TAGS; i++) {
        *next++ = (char *)tags[i];
        *next++ = (char *)getauxval(tags[i]);
    }
    return vector;
}

/*
 * The runtime aborts the process if it cannot open the two descriptors of its network poller, which
 * it does while it starts. The others are for a session's connections and files.
 */
static bool has_free_descriptors(void) {
    enum { NEEDED = 8 };
    int fds[NEEDED], opened = 0;
    while (opened < NEEDED && (fds[opened] = eventfd(0, EFD_CLOEXEC)) >= 0)
        opened++;
    for (int i = 0; i < opened; i++)
        close(fds[i]);
    return opened == NEEDED;
}

/*
 * A fault in a callback must reach the program's handler, as the JVM and crash reporters expect.
 * glibc sends two signals of its own to single threads, for example to implement setuid.
 */
static bool is_for_one_thread(int number) {
    enum { GLIBC_SIGCANCEL = 32, GLIBC_SIGSETXID = 33 };
    return number == SIGILL || number == SIGTRAP || number == SIGBUS || number == SIGFPE ||
           number == SIGSEGV || number == GLIBC_SIGCANCEL || number == GLIBC_SIGSETXID;
}

/*
 * Go's threads unblock each signal that has a certain flag in the table, such as SIGCHLD, SIGPROF
 * and SIGRTMIN. They would then take these signals from the program. Go leaves a signal without
 * flags alone.
 */
static void keep_signals_blocked(void) {
    for (int number = 1; number < GO_SIGNALS; number++)
        if (!is_for_one_thread(number))
            seatkeeper_core_signals[number].flags = 0;
}

const seatkeeper_error *seatkeeper_start_runtime(void) {
    if (!has_free_descriptors())
        return &seatkeeper_no_files;
    start_vector = make_start_vector();
    if (!start_vector || !seatkeeper_reserve_memory()) {
        free(start_vector);
        return &seatkeeper_no_memory;
    }
    keep_signals_blocked();
    starting = true;
    seatkeeper_core_start(1, start_vector);
    starting = false;
    return NULL;
}

/* library.mk makes the Go runtime call the following functions instead of the C library's. */

/*
 * At startup, the Go runtime installs handlers for SIGSEGV and other faults, and sets SA_ONSTACK on
 * existing handlers. The JVM and .NET depend on their own handlers, so those changes are dropped.
 */
int seatkeeper_go_sigaction(int number, const struct sigaction *action, struct sigaction *old) {
    return sigaction(number, starting ? NULL : action, old);
}

/* Go keeps its own copy of the environment. Updating that copy must not change the program's. */
int seatkeeper_go_setenv(const char *name, const char *value, int overwrite) {
    (void)name, (void)value, (void)overwrite;
    return 0;
}

int seatkeeper_go_unsetenv(const char *name) {
    (void)name;
    return 0;
}

/*
 * Go uses res_search only to look up CNAME records, which the library never does. The function has
 * another name since glibc 2.34, so no static library that calls it links with all versions.
 */
int seatkeeper_go_res_search(const char *name, int class, int type, unsigned char *answer,
                             int size) {
    (void)name, (void)class, (void)type, (void)answer, (void)size;
    return -1;
}
