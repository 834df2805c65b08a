/* Startup, fork detection and the standard descriptors for Linux and macOS. */
#include "posix.h"

#include <dlfcn.h>
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#ifdef __APPLE__
#include <crt_externs.h>
#define environ (*_NSGetEnviron())
#endif

/* The PID of the process that started the Go runtime, or 0. */
static _Atomic pid_t owner;

#ifndef __linux__
/* The loader starts the Go runtime. */
__attribute__((constructor)) static void note_runtime(void) {
    owner = getpid();
    seatkeeper_platform_guard_stdio();
    seatkeeper_platform_pin();
}

const seatkeeper_error *seatkeeper_start_runtime(void) { return NULL; }
#endif

bool seatkeeper_platform_forked(void) {
    pid_t started_in = owner;
    return started_in != 0 && started_in != getpid();
}

const seatkeeper_error *seatkeeper_platform_gone(void) {
    static const seatkeeper_error after_fork = {
        "after_fork", "a forked child can only check whether its parent's seats are valid: start "
                      "it with exec (\"spawn\"), or fork before the first session is opened"};
    return seatkeeper_platform_forked() ? &after_fork : NULL;
}

/* Go's threads cannot be stopped, so dlclose must not unload their code. */
void seatkeeper_platform_pin(void) {
    Dl_info module;
    if (dladdr((const void *)&owner, &module) &&
        !dlopen(module.dli_fname, RTLD_LAZY | RTLD_NOLOAD | RTLD_NODELETE))
        dlerror(); /* the module is the program itself, so discard the error */
}

void *seatkeeper_platform_share(size_t size) {
    void *memory = mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    return memory == MAP_FAILED ? NULL : memory;
}

bool seatkeeper_platform_environment(char ***copy) {
    size_t count = 0;
    while (environ && environ[count])
        count++;
    *copy = calloc(count + 1, sizeof **copy);
    if (*copy && count > 0)
        memcpy(*copy, environ, count * sizeof **copy);
    return *copy != NULL;
}

/*
 * A placeholder is open in the wrong direction and is closed by exec. The program's reads and
 * writes therefore fail with EBADF as they did before, and its children inherit nothing.
 */
void seatkeeper_platform_guard_stdio(void) {
    for (int fd = STDIN_FILENO; fd <= STDERR_FILENO; fd++) {
        if (fcntl(fd, F_GETFD) != -1)
            continue;
        int placeholder = open("/dev/null", (fd == STDIN_FILENO ? O_WRONLY : O_RDONLY) | O_CLOEXEC);
        if (placeholder < 0)
            placeholder = open("/", O_RDONLY | O_CLOEXEC); /* a chroot may have no /dev */
        if (placeholder > STDERR_FILENO)
            close(placeholder); /* another thread was faster */
    }
}

static const seatkeeper_error *start_threads(void *(*serve)(void *)) {
    if (!seatkeeper_reserve_threads())
        return &seatkeeper_no_threads;
    const seatkeeper_error *failure = seatkeeper_start_runtime();
    if (failure) {
        seatkeeper_release_threads();
        return failure;
    }
    seatkeeper_run_thread(serve, NULL);
    seatkeeper_run_thread(seatkeeper_await_signals, NULL);
#ifdef __linux__
    seatkeeper_run_thread(seatkeeper_watch_program, NULL);
    (void)at_quick_exit(seatkeeper_close_all); /* if this fails, the leases expire */
#endif
    return NULL;
}

const seatkeeper_error *seatkeeper_platform_start(void *(*serve)(void *)) {
    seatkeeper_platform_guard_stdio();
    if (!seatkeeper_open_signal_pipe())
        return &seatkeeper_no_files;
    pid_t owner_before = atomic_exchange(&owner, getpid());
    /* The library's threads inherit this mask, so signals go to the program's own threads. */
    sigset_t all, before;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    const seatkeeper_error *failure = start_threads(serve);
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    if (failure) {
        seatkeeper_close_signal_pipe();
        owner = owner_before;
    }
    return failure;
}
