/*
 * Hosts that end in other ways than by a plain exit. Usage: ending SCENARIO
 * A host that waits for a signal prints "ok" when it is ready.
 */
#include "host.h"

#include <dirent.h>
#include <pthread.h>
#include <semaphore.h>
#include <signal.h>

static sem_t started;

static void say(const char *line) {
    puts(line);
    fflush(stdout);
}

static void start_thread(void *(*run)(void *)) {
    pthread_t thread;
    require(pthread_create(&thread, NULL, run, NULL) == 0, "start a thread");
}

static void quick(void) {
    check_out(NULL);
    quick_exit(0);
}

/* Only exit flushes this line. The library looks for the program's threads once a second. */
static void *outlast_a_check(void *unused) {
    usleep(1500000);
    puts("finished");
    return unused;
}

static void start_worker(seatkeeper_seat seat, seatkeeper_state state, void *once) {
    (void)seat, (void)state;
    if (sem_trywait(once) == 0) {
        start_thread(outlast_a_check);
        sem_post(&started);
    }
}

/* The worker is started by a callback, so it inherits the name of one of the library's threads. */
static void last_thread(void) {
    static sem_t once;
    sem_init(&once, 0, 1);
    require(seatkeeper_on_change(check_out(NULL), start_worker, &once, NULL), "set the callback");
    sem_wait(&started);
    pthread_exit(NULL);
}

static pthread_t main_thread;

static void *outlive_main(void *unused) {
    pthread_join(main_thread, NULL);
    say("ok");
    for (;;)
        pause();
    return unused;
}

static void without_main(void) {
    check_out(NULL);
    main_thread = pthread_self();
    start_thread(outlive_main);
    pthread_exit(NULL);
}

/* Without the library, the wait would never return. */
static void interrupted(void) {
    check_out(NULL);
    seatkeeper_close_all();
    sigset_t term, before;
    sigemptyset(&term);
    sigaddset(&term, SIGTERM);
    sigprocmask(SIG_BLOCK, &term, &before);
    say("ok");
    sigsuspend(&before);
    seatkeeper_close_all();
    _exit(0);
}

static void freeze(int number) {
    (void)number;
    sem_post(&started);
    for (;;)
        pause();
}

static bool blocks_sigbus(pid_t thread) {
    char path[64], line[256];
    unsigned long long mask = 0;
    snprintf(path, sizeof path, "/proc/self/task/%d/status", thread);
    FILE *status = fopen(path, "r");
    require(status, "read a thread's status");
    while (fgets(line, sizeof line, status) && sscanf(line, "SigBlk: %llx", &mask) != 1) {
    }
    fclose(status);
    return mask >> (SIGBUS - 1) & 1;
}

/* Stops the Go runtime, whose threads are the only ones of the library that can receive SIGBUS. */
static void stuck(void) {
    check_out(NULL);
    seatkeeper_close_all();
    sigaction(SIGBUS, &(struct sigaction){.sa_handler = freeze, .sa_flags = SA_ONSTACK}, NULL);
    DIR *threads = opendir("/proc/self/task");
    require(threads, "list the threads");
    int frozen = 0;
    for (const struct dirent *entry; (entry = readdir(threads));) {
        pid_t thread = atoi(entry->d_name);
        if (thread != 0 && thread != this_thread() && !blocks_sigbus(thread)) {
            syscall(SYS_tgkill, getpid(), thread, SIGBUS);
            frozen += sem_wait(&started) == 0;
        }
    }
    closedir(threads);
    require(frozen > 0, "stop a thread");
    say("ok");
    for (;;)
        pause();
}

int main(int argc, char **argv) {
    const scenario scenarios[] = {{"quick", quick},
                                  {"last-thread", last_thread},
                                  {"without-main", without_main},
                                  {"interrupted", interrupted},
                                  {"stuck", stuck},
                                  {NULL, NULL}};
    sem_init(&started, 0, 0);
    return run_scenario(scenarios, argc, argv);
}
