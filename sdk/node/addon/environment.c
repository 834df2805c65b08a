/*
 * Ties sessions and background calls to the lifetime of a JavaScript thread.
 *
 * Blocking calls run on their own threads instead of libuv's pool. Node waits for the pool's work
 * before it runs cleanup hooks, so a call to an unreachable cluster would keep a terminated worker
 * alive, and it would also delay the program's file operations.
 */
#include "addon.h"

#include <pthread.h>
#include <stdlib.h>

/* The threads only wait for the library, so they do not need the default stack of several MB. */
enum { STACK_SIZE = 512 * 1024 };

typedef struct owned_session {
    struct owned_session *next;
    seatkeeper_session handle;
    pthread_t closer;
    bool has_closer;
} owned_session;

typedef struct job {
    struct job *next;
    environment *owner;
    pthread_t thread;
    napi_deferred deferred;
    blocking_call call;
    uint64_t handle;
    int64_t millis;
    bool succeeded;
    seatkeeper_error error;
} job;

struct environment {
    napi_env env;
    napi_threadsafe_function finished; /* passes finished jobs to the JavaScript thread */
    owned_session *sessions;
    job *jobs;
    bool exiting;
};

static bool start_thread(pthread_t *thread, void *(*run)(void *), void *argument) {
    pthread_attr_t attributes;
    if (pthread_attr_init(&attributes) != 0)
        return false;
    pthread_attr_setstacksize(&attributes, STACK_SIZE);
    bool started = pthread_create(thread, &attributes, run, argument) == 0;
    pthread_attr_destroy(&attributes);
    return started;
}

bool close_session(uint64_t session, int64_t unused, seatkeeper_error *error) {
    (void)unused;
    return seatkeeper_close(session, error);
}

bool environment_adopt(environment *self, seatkeeper_session session) {
    owned_session *added = malloc(sizeof *added);
    if (!added)
        return false;
    *added = (owned_session){.next = self->sessions, .handle = session};
    self->sessions = added;
    return true;
}

void environment_forget(environment *self, seatkeeper_session session) {
    for (owned_session **link = &self->sessions; *link; link = &(*link)->next) {
        owned_session *found = *link;
        if (found->handle == session) {
            *link = found->next;
            free(found);
            return;
        }
    }
}

static void *run_job(void *argument) {
    job *running = argument;
    running->succeeded = running->call(running->handle, running->millis, &running->error);
    napi_call_threadsafe_function(running->owner->finished, running, napi_tsfn_nonblocking);
    return NULL;
}

/* Every Node-API call here fails if the worker is being terminated. Nobody awaits the job then. */
static void resolve(napi_env env, const job *done) {
    napi_value result = NULL;
    if (done->succeeded)
        napi_get_undefined(env, &result);
    else
        result = error_value(env, &done->error);
    if (result)
        napi_resolve_deferred(env, done->deferred, result);
}

static void finish_job(napi_env env, napi_value unused, void *context, void *data) {
    (void)unused;
    environment *self = context;
    job *done = data;
    if (!env || self->exiting)
        return; /* clean_up has freed the job */
    pthread_join(done->thread, NULL);
    job **link = &self->jobs;
    while (*link != done)
        link = &(*link)->next;
    *link = done->next;
    if (!self->jobs)
        napi_unref_threadsafe_function(env, self->finished);
    if (done->call == close_session)
        environment_forget(self, done->handle);
    resolve(env, done);
    free(done);
}

napi_value environment_start(environment *self, blocking_call call, uint64_t handle,
                             int64_t millis) {
    static const seatkeeper_error no_thread = {
        "system", "cannot start a thread: raise the limits on threads or memory"};
    napi_value promise;
    job request = {
        .next = self->jobs, .owner = self, .call = call, .handle = handle, .millis = millis};
    if (napi_create_promise(self->env, &request.deferred, &promise) != napi_ok)
        return NULL;
    job *added = malloc(sizeof *added);
    if (added)
        *added = request;
    if (added && start_thread(&added->thread, run_job, added)) {
        self->jobs = added;
        napi_ref_threadsafe_function(self->env, self->finished);
    } else {
        free(added);
        request.error = no_thread;
        resolve(self->env, &request);
    }
    return promise;
}

static void *run_closer(void *session) {
    seatkeeper_close(((owned_session *)session)->handle, NULL);
    return NULL;
}

/* Sessions are closed in parallel, because each one can wait 2 seconds for its cluster. */
static void close_sessions(environment *self) {
    for (owned_session *each = self->sessions; each; each = each->next) {
        each->has_closer = each->next && start_thread(&each->closer, run_closer, each);
        if (!each->has_closer)
            run_closer(each);
    }
    while (self->sessions) {
        if (self->sessions->has_closer)
            pthread_join(self->sessions->closer, NULL);
        environment_forget(self, self->sessions->handle);
    }
}

/* Closing the sessions cancels their calls, so the jobs finish promptly. */
static void clean_up(void *argument) {
    environment *self = argument;
    self->exiting = true;
    close_sessions(self);
    while (self->jobs) {
        job *done = self->jobs;
        self->jobs = done->next;
        pthread_join(done->thread, NULL);
        free(done);
    }
}

static void destroy(napi_env env, void *self, void *unused) {
    (void)env;
    (void)unused;
    free(self);
}

environment *environment_create(napi_env env) {
    napi_value name;
    environment *self = calloc(1, sizeof *self);
    if (!self || napi_create_string_utf8(env, "seatkeeper", NAPI_AUTO_LENGTH, &name) != napi_ok ||
        napi_create_threadsafe_function(env, NULL, NULL, name, 0, 1, self, destroy, self,
                                        finish_job, &self->finished) != napi_ok) {
        free(self);
        return NULL;
    }
    self->env = env;
    napi_unref_threadsafe_function(env, self->finished);
    /*
     * Node runs cleanup hooks in reverse order. This hook therefore joins all threads before Node
     * destroys the thread-safe function that they use.
     */
    return napi_add_env_cleanup_hook(env, clean_up, self) == napi_ok ? self : NULL;
}
