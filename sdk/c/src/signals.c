/*
 * Releases all seats before SIGINT, SIGTERM or SIGHUP terminates the process, on Linux and macOS.
 *
 * Several plug-ins in one process can each contain a copy of the library. The copies share no
 * symbols, so they find each other through their signal handlers, which form a chain. The newest
 * handler receives the signal, and each copy releases its seats and then calls the next.
 * Copies from different releases must agree on library_copy, mark_of and the signal number 0.
 */
#include "posix.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <unistd.h>

typedef struct {
    /* The actions that this copy's handler replaced, by signal number. */
    const struct sigaction *replaced;
    /* Releases the seats of this copy and the next ones, and lets the signal take effect. */
    void (*end_by)(int number);
} library_copy;

typedef void (*signal_handler)(int, siginfo_t *, void *);

static void end_by(int number);

static struct sigaction replaced[NSIG];
static const library_copy this_copy = {replaced, end_by};
static int signal_pipe[2];
static atomic_bool has_signal_pipe;

static bool is_ending_signal(int number) {
    return number == SIGINT || number == SIGTERM || number == SIGHUP;
}

static void on_signal(int number, siginfo_t *info, void *context) {
    (void)info;
    if (number == 0) { /* the caller is copy_behind */
        *(const library_copy **)context = &this_copy;
        return;
    }
    int saved_errno = errno;
    unsigned char byte = (unsigned char)number;
    struct sigaction now;
    /* Do nothing if a newer handler chained to this one, because it may not intend to exit. */
    if (sigaction(number, NULL, &now) == 0 && now.sa_sigaction == on_signal) {
        bool has_threads = !seatkeeper_platform_gone();
        if (has_threads)
            seatkeeper_announce_ending();
        if (!has_threads || write(signal_pipe[1], &byte, 1) != 1) {
            sigaction(number, &replaced[number], NULL);
            raise(number);
        }
    }
    errno = saved_errno;
}

/*
 * A copy marks its handler through the set of signals that are blocked while the handler runs. The
 * set is a hash of the handler's address, because a program may reuse the mask for its own handler.
 */
static const int mark_signals[] = {SIGHUP,  SIGINT,  SIGQUIT, SIGUSR1,   SIGUSR2, SIGPIPE, SIGALRM,
                                   SIGTERM, SIGCHLD, SIGCONT, SIGTSTP,   SIGTTIN, SIGTTOU, SIGURG,
                                   SIGXCPU, SIGXFSZ, SIGPROF, SIGVTALRM, SIGIO,   SIGWINCH};
enum { MARK_BITS = sizeof mark_signals / sizeof *mark_signals };

static uint32_t mark_of(signal_handler handler) {
    uint32_t hash = (uint32_t)((uintptr_t)handler * 0x9e3779b97f4a7c15u >> (64 - MARK_BITS));
    return (hash & ~1u) | 1u << (MARK_BITS - 1); /* SIGWINCH without SIGHUP is no common mask */
}

/* Returns the copy of the library that installed an action, or NULL if it is the program's. */
static const library_copy *copy_behind(const struct sigaction *action) {
    uint32_t mark = 0;
    for (int bit = 0; bit < MARK_BITS; bit++)
        mark |= (uint32_t)(sigismember(&action->sa_mask, mark_signals[bit]) == 1) << bit;
    const library_copy *copy = NULL;
    if (action->sa_sigaction == on_signal)
        copy = &this_copy;
    else if (action->sa_handler != SIG_DFL && action->sa_handler != SIG_IGN &&
             action->sa_flags & SA_SIGINFO && mark == mark_of(action->sa_sigaction))
        action->sa_sigaction(0, NULL, &copy);
    return copy;
}

static void deliver(int number) {
    sigset_t only;
    sigemptyset(&only);
    sigaddset(&only, number);
    pthread_sigmask(SIG_UNBLOCK, &only, NULL);
    raise(number);
    if (getpid() == 1)
        _exit(128 + number); /* as PID 1 in a container, the process ignores its own signal */
    pthread_sigmask(SIG_BLOCK, &only, NULL);
}

static void end_by(int number) {
    bool has_threads = !seatkeeper_platform_gone(); /* a forked child can start another copy */
    if (has_threads)
        seatkeeper_begin_ending();
    const library_copy *next = copy_behind(&replaced[number]);
    if (next) {
        next->end_by(number);
    } else {
        sigaction(number, &replaced[number], NULL);
        deliver(number);
    }
    if (has_threads)
        seatkeeper_cancel_ending();
}

void *seatkeeper_await_signals(void *unused) {
    for (;;) {
        unsigned char number;
        ssize_t got = read(signal_pipe[0], &number, 1);
        if (got == 1 && is_ending_signal(number))
            end_by(number);
        if (got == 0 || (got < 0 && errno != EINTR))
            return unused;
    }
}

static bool reaches_this_copy(const struct sigaction *action, int number) {
    const library_copy *copy = copy_behind(action);
    while (copy && copy != &this_copy)
        copy = copy_behind(&copy->replaced[number]);
    return copy != NULL;
}

static void hook(int number, bool even_if_handled) {
    static pthread_mutex_t hooking = PTHREAD_MUTEX_INITIALIZER;
    struct sigaction now;
    struct sigaction ours = {.sa_sigaction = on_signal,
                             .sa_flags = SA_SIGINFO | SA_RESTART | SA_ONSTACK};
    sigemptyset(&ours.sa_mask);
    for (int bit = 0; bit < MARK_BITS; bit++)
        if (mark_of(on_signal) >> bit & 1)
            sigaddset(&ours.sa_mask, mark_signals[bit]);
    pthread_mutex_lock(&hooking);
    sigaction(number, NULL, &now);
    bool terminates = now.sa_handler == SIG_DFL || copy_behind(&now) ||
                      (even_if_handled && now.sa_handler != SIG_IGN);
    if (terminates && !reaches_this_copy(&now, number)) {
        replaced[number] = now;
        sigaction(number, &ours, &replaced[number]); /* another copy may have hooked it meanwhile */
    }
    pthread_mutex_unlock(&hooking);
}

void seatkeeper_platform_hook_signals(void) {
    hook(SIGINT, false);
    hook(SIGTERM, false);
    hook(SIGHUP, false);
}

void seatkeeper_close_on_signal(int number) {
    if (has_signal_pipe && !seatkeeper_platform_gone() && is_ending_signal(number))
        hook(number, true);
}

bool seatkeeper_open_signal_pipe(void) {
    if (pipe(signal_pipe) != 0)
        return false;
    fcntl(signal_pipe[0], F_SETFD, FD_CLOEXEC);
    fcntl(signal_pipe[1], F_SETFD, FD_CLOEXEC);
    has_signal_pipe = true;
    return true;
}

void seatkeeper_close_signal_pipe(void) {
    has_signal_pipe = false;
    close(signal_pipe[0]);
    close(signal_pipe[1]);
}
