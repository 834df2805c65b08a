/*
 * Hosts that use signals in ways that work without the library. Usage: signals SCENARIO
 * Each one exits with 0 if the library has left its signals alone.
 */
#include "host.h"

#include <signal.h>
#include <stdatomic.h>
#include <sys/signalfd.h>
#include <sys/time.h>
#include <sys/wait.h>
#include <time.h>

enum { ROUNDS = 10 };

static sigset_t block(int number) {
    sigset_t set;
    sigemptyset(&set);
    sigaddset(&set, number);
    sigprocmask(SIG_BLOCK, &set, NULL);
    return set;
}

/* Wakes the library's threads, which would receive any pending signal that they do not block. */
static void work(seatkeeper_seat seat) { require(seatkeeper_renew(seat, NULL), "renew the seat"); }

static void timer(void) {
    sigset_t set = block(SIGRTMIN);
    seatkeeper_seat seat = check_out(NULL);
    timer_t id;
    struct sigevent event = {.sigev_notify = SIGEV_SIGNAL, .sigev_signo = SIGRTMIN};
    require(timer_create(CLOCK_MONOTONIC, &event, &id) == 0, "create a timer");
    timer_settime(id, 0, &(struct itimerspec){{0, 100000}, {0, 100000}}, NULL);
    for (int i = 0; i < ROUNDS; i++) {
        work(seat);
        require(sigwaitinfo(&set, NULL) == SIGRTMIN, "wait for a tick");
    }
}

static void children(void) {
    sigset_t set = block(SIGCHLD);
    int fd = signalfd(-1, &set, SFD_NONBLOCK);
    seatkeeper_seat seat = check_out(NULL);
    for (int i = 0; i < ROUNDS; i++) {
        pid_t child = fork();
        if (child == 0)
            _exit(0);
        require(waitpid(child, NULL, 0) == child, "wait for the child");
        work(seat);
        struct signalfd_siginfo info;
        require(read(fd, &info, sizeof info) > 0, "read the child's exit from the signalfd");
    }
}

static atomic_int samples, samples_of_library;

static void sample(int number) {
    (void)number;
    samples++;
    if (this_thread() != getpid())
        samples_of_library++;
}

static void profiler(void) {
    seatkeeper_seat seat = check_out(NULL);
    sigaction(SIGPROF, &(struct sigaction){.sa_handler = sample, .sa_flags = SA_RESTART}, NULL);
    setitimer(ITIMER_PROF, &(struct itimerval){{0, 1000}, {0, 1000}}, NULL);
    char text[SEATKEEPER_DETAIL_SIZE];
    while (samples < 3 * ROUNDS)
        require(seatkeeper_detail(seat, "customer", text, sizeof text, NULL), "read a detail");
    require(samples_of_library == 0, "keep the handler on the program's thread");
}

/* This includes SIGINT, SIGTERM and SIGHUP, for which the library has installed its handler. */
static void blocked(void) {
    seatkeeper_seat seat = check_out(NULL);
    for (int number = 1; number <= SIGRTMAX; number++) {
        bool is_fault = number == SIGILL || number == SIGTRAP || number == SIGBUS ||
                        number == SIGFPE || number == SIGSEGV;
        if (is_fault || number == SIGKILL || number == SIGSTOP ||
            (number > SIGSYS && number < SIGRTMIN))
            continue;
        sigset_t set = block(number);
        kill(getpid(), number);
        seatkeeper_remaining_ms(seat);
        require(sigtimedwait(&set, NULL, &(struct timespec){0}) == number, strsignal(number));
    }
    work(seat);
}

static void ignored(void) {
    signal(SIGTERM, SIG_IGN);
    seatkeeper_seat seat = check_out(NULL);
    kill(getpid(), SIGTERM);
    work(seat);
}

int main(int argc, char **argv) {
    const scenario scenarios[] = {{"timer", timer},       {"children", children},
                                  {"profiler", profiler}, {"blocked", blocked},
                                  {"ignored", ignored},   {NULL, NULL}};
    return run_scenario(scenarios, argc, argv);
}
