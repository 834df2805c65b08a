/* Runtime startup, fork detection and signal handling for Linux and macOS. */
#include "platform.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <unistd.h>

/* The PID of the process that started the Go runtime, or 0. */
static _Atomic pid_t owner;

const seatkeeper_error *seatkeeper_platform_gone(void) {
    static const seatkeeper_error after_fork = {
        "after_fork", "seats cannot be used in a forked child: start it with exec (\"spawn\"), or "
                      "fork before the first session is opened"};
    return owner != 0 && owner != getpid() ? &after_fork : NULL;
}

#ifdef __linux__
#include <sys/auxv.h>

extern char **environ;

/*
 * The initializer of the Go runtime. library.mk removes it from the constructors, so that the
 * loader does not run it. Starting the runtime later lets a program fork first, and lets the
 * library choose the signal mask that Go's threads inherit.
 */
void seatkeeper_core_start(int argc, char **argv);

/* The arguments, environment and auxiliary vector for the Go runtime, in the kernel's layout. */
static char **start_vector;

static bool make_start_vector(void) {
    static const unsigned long tags[] = {AT_PAGESZ, AT_HWCAP, AT_SECURE, AT_SYSINFO_EHDR};
    enum { TAGS = sizeof tags / sizeof *tags, OWN_ENTRIES = 6 };
    size_t variables = 0;
    while (environ && environ[variables])
        variables++;
    char **next = start_vector = calloc(variables + 2 * TAGS + OWN_ENTRIES, sizeof *next);
    if (!next)
        return false;
    *next++ = "libseatkeeper";
    *next++ = NULL;
    *next++ = "GODEBUG=asyncpreemptoff=1"; /* so that Go needs no preemption signal */
    for (size_t i = 0; i < variables; i++)
        *next++ = environ[i];
    *next++ = NULL;
    for (size_t i = 0; i < TAGS; i++) {
        *next++ = (char *)tags[i];
        *next++ = (char *)getauxval(tags[i]);
    }
    return true;
}

/*
 * At startup, the Go runtime installs handlers for SIGSEGV and other signals, and sets SA_ONSTACK
 * on all existing handlers. The JVM and .NET depend on their own handlers, so this function
 * restores the previous ones. It skips SIGCHLD and SIGPROF, because Go's threads never block those.
 */
static bool start_runtime(void) {
    static struct sigaction before[NSIG];
    owner = getpid();
    if (!make_start_vector())
        return false;
    for (int number = 1; number < NSIG; number++)
        sigaction(number, NULL, &before[number]);
    seatkeeper_core_start(1, start_vector);
    for (int number = 1; number < NSIG; number++) {
        struct sigaction now;
        if (number == SIGCHLD || number == SIGPROF || sigaction(number, NULL, &now) != 0)
            continue;
        if (now.sa_handler != before[number].sa_handler || now.sa_flags != before[number].sa_flags)
            sigaction(number, &before[number], NULL);
    }
    return true;
}
#else
__attribute__((constructor)) static void note_owner(void) { owner = getpid(); }

static bool start_runtime(void) { return true; /* the loader has already started it */ }
#endif

static struct sigaction replaced[NSIG];
static int signal_pipe[2];
static atomic_bool awaiting_signals;

static void on_signal(int number) {
    int saved_errno = errno;
    unsigned char byte = (unsigned char)number;
    struct sigaction now;
    /* Do nothing if a newer handler chained to this one, because it may not intend to exit. */
    if (sigaction(number, NULL, &now) == 0 && now.sa_handler == on_signal) {
        if (seatkeeper_platform_gone() || write(signal_pipe[1], &byte, 1) != 1) {
            sigaction(number, &replaced[number], NULL);
            raise(number);
        }
    }
    errno = saved_errno;
}

static void end_by(int number) {
    seatkeeper_begin_ending();
    sigset_t only;
    sigemptyset(&only);
    sigaddset(&only, number);
    sigaction(number, &replaced[number], NULL);
    pthread_sigmask(SIG_UNBLOCK, &only, NULL);
    raise(number);
    if (getpid() == 1)
        _exit(128 + number); /* as PID 1 in a container, the process ignores its own signal */
    pthread_sigmask(SIG_BLOCK, &only, NULL);
    seatkeeper_cancel_ending();
}

static void *await_signals(void *unused) {
    for (;;) {
        unsigned char number;
        ssize_t got = read(signal_pipe[0], &number, 1);
        if (got == 1)
            end_by(number);
        else if (got == 0 || errno != EINTR)
            return unused;
    }
}

static void hook(int number, bool also_if_handled) {
    static pthread_mutex_t hooking = PTHREAD_MUTEX_INITIALIZER;
    struct sigaction now, ours = {.sa_handler = on_signal, .sa_flags = SA_RESTART | SA_ONSTACK};
    pthread_mutex_lock(&hooking);
    sigaction(number, NULL, &now);
    if (now.sa_handler == SIG_DFL ||
        (also_if_handled && now.sa_handler != SIG_IGN && now.sa_handler != on_signal)) {
        replaced[number] = now;
        sigaction(number, &ours, NULL);
    }
    pthread_mutex_unlock(&hooking);
}

void seatkeeper_platform_hook_signals(void) {
    hook(SIGINT, false);
    hook(SIGTERM, false);
    hook(SIGHUP, false);
}

void seatkeeper_close_on_signal(int number) {
    if (awaiting_signals && !seatkeeper_platform_gone() &&
        (number == SIGINT || number == SIGTERM || number == SIGHUP))
        hook(number, true);
}

static bool start_thread(void *(*run)(void *)) {
    pthread_t thread;
    return pthread_create(&thread, NULL, run, NULL) == 0 && pthread_detach(thread) == 0;
}

bool seatkeeper_platform_start(void *(*serve)(void *)) {
    if (pipe(signal_pipe) != 0)
        return false;
    fcntl(signal_pipe[0], F_SETFD, FD_CLOEXEC);
    fcntl(signal_pipe[1], F_SETFD, FD_CLOEXEC);
    /* The library's threads inherit this mask, so signals go to the program's own threads. */
    sigset_t all, before;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    awaiting_signals = start_runtime() && start_thread(serve) && start_thread(await_signals);
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    return awaiting_signals;
}
