/*
 * The library's threads on Linux and macOS. The Go runtime aborts the process if it cannot create a
 * thread. The library therefore creates its threads in advance, while it can still report an error.
 */
#include "posix.h"

#include <pthread.h>
#include <stdlib.h>
#include <unistd.h>

#ifdef __linux__
#include <link.h>

enum { THREADS = 12 }; /* three for the C part; the Go runtime usually takes four to seven */
#else
enum { THREADS = 2 }; /* the Go runtime creates its own */

void seatkeeper_name_thread(void) {}
#endif

/* Callbacks run on these stacks. The size does not depend on "ulimit -s". */
enum { STACK_SIZE = 2 << 20, RETRY_MICROSECONDS = 20000 };

typedef struct {
    pthread_t id;
    void *(*run)(void *);
    void *argument;
} reserved_thread;

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t changed = PTHREAD_COND_INITIALIZER;
static reserved_thread threads[THREADS];
static int created, taken;
static bool releasing;
static size_t allocated_stack_size;

#ifdef __linux__
static int add_tls_size(struct dl_phdr_info *module, size_t info_size, void *total) {
    (void)info_size;
    for (int i = 0; i < module->dlpi_phnum; i++)
        if (module->dlpi_phdr[i].p_type == PT_TLS)
            *(size_t *)total += module->dlpi_phdr[i].p_memsz;
    return 0;
}
#endif

static size_t stack_size_with_tls(void) {
    size_t size = STACK_SIZE;
#ifdef __linux__
    dl_iterate_phdr(add_tls_size, &size); /* glibc puts thread-local variables on the stack */
#endif
    return size;
}

static bool create(pthread_t *id, void *(*run)(void *), void *argument) {
    pthread_attr_t attributes;
    if (pthread_attr_init(&attributes) != 0)
        return false;
    bool started = pthread_attr_setstacksize(&attributes, allocated_stack_size) == 0 &&
                   pthread_create(id, &attributes, run, argument) == 0;
    pthread_attr_destroy(&attributes);
    return started;
}

static void *await_work(void *own) {
    const reserved_thread *thread = own;
    seatkeeper_name_thread();
    pthread_mutex_lock(&lock);
    while (!thread->run && !releasing)
        pthread_cond_wait(&changed, &lock);
    pthread_mutex_unlock(&lock);
    return thread->run ? thread->run(thread->argument) : NULL;
}

bool seatkeeper_reserve_threads(void) {
    allocated_stack_size = stack_size_with_tls();
    while (created < THREADS && create(&threads[created].id, await_work, &threads[created]))
        created++;
    if (created == THREADS)
        return true;
    seatkeeper_release_threads();
    return false;
}

void seatkeeper_release_threads(void) {
    pthread_mutex_lock(&lock);
    releasing = true;
    pthread_cond_broadcast(&changed);
    pthread_mutex_unlock(&lock);
    while (created > 0)
        pthread_join(threads[--created].id, NULL);
    releasing = false;
}

static void *run_extra(void *own) {
    reserved_thread thread = *(reserved_thread *)own;
    free(own);
    seatkeeper_name_thread();
    return thread.run(thread.argument);
}

static bool create_extra(pthread_t *id, void *(*run)(void *), void *argument) {
    reserved_thread *thread = malloc(sizeof *thread);
    if (!thread)
        return false;
    *thread = (reserved_thread){.run = run, .argument = argument};
    bool started = create(id, run_extra, thread);
    if (!started)
        free(thread);
    return started;
}

void seatkeeper_run_thread(void *(*run)(void *), void *argument) {
    pthread_t id;
    pthread_mutex_lock(&lock);
    bool reserved = taken < created;
    if (reserved) {
        reserved_thread *thread = &threads[taken++];
        thread->run = run;
        thread->argument = argument;
        id = thread->id;
        pthread_cond_broadcast(&changed);
    }
    pthread_mutex_unlock(&lock);
    while (!reserved && !create_extra(&id, run, argument))
        usleep(RETRY_MICROSECONDS); /* the only alternative is to abort the process */
    pthread_detach(id);
}

#ifdef __linux__
/* library.mk makes the Go runtime call these instead of the pthread functions. */

int seatkeeper_go_pthread_create(pthread_t *id, const pthread_attr_t *attributes,
                                 void *(*run)(void *), void *argument) {
    (void)id, (void)attributes; /* Go's threads are detached, and it never uses their IDs */
    seatkeeper_run_thread(run, argument);
    return 0;
}

int seatkeeper_go_pthread_attr_getstacksize(const pthread_attr_t *attributes, size_t *size) {
    (void)attributes;
    *size = STACK_SIZE;
    return 0;
}
#endif
