/*
 * Implements seatkeeper.h. Each function passes a call to the library's own thread and sleeps until
 * the call has finished, so Go code never runs on one of the program's threads. On such a thread,
 * Go would change the signal stack and mask, and the program's signal handlers could run on a
 * goroutine's small stack. Only the calls that check a valid seat (see deadline.h) and repeated
 * reports of activity take a shortcut.
 */
#include "platform.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <time.h>

void seatkeeper_core_begin(call *c);

typedef struct queued_call {
    call call; /* must be first, so that finish can cast a call to a queued_call */
    struct queued_call *next;
    pthread_cond_t answered;
    bool done;
} queued_call;

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t arrived = PTHREAD_COND_INITIALIZER, survived = PTHREAD_COND_INITIALIZER;
static queued_call *first, *last;

static atomic_bool running, ending;
static _Atomic(deadline *) deadlines;
static _Thread_local bool in_callback, is_ending_thread;

const seatkeeper_error seatkeeper_no_memory = {
    "system", "the license library cannot start, because it needs 1.5 GB of virtual memory and "
              "170 MB of data: raise the limits on memory (ulimit -v and -d)"};
const seatkeeper_error seatkeeper_no_threads = {
    "system", "the license library cannot start its threads: raise the limits on processes "
              "(ulimit -u) and memory (ulimit -v and -d)"};
const seatkeeper_error seatkeeper_no_files = {
    "system", "the license library cannot open files: raise the limit on open files (ulimit -n)"};

static const seatkeeper_error no_error = {"", ""};
static const seatkeeper_error no_error_storage = {
    "system",
    "the license library is out of memory: raise the limits on memory (ulimit -v and -d)"};
static const seatkeeper_error not_open = {"closed",
                                          "no session is open: call seatkeeper_open first"};
static const seatkeeper_error ended_in_parent = {
    "after_fork",
    "the parent process does not hold this seat, and a forked child cannot check out"};

/*
 * The last error is not a _Thread_local variable, because a library that contains Go and is loaded
 * with dlopen has only about a kilobyte of thread-local storage.
 */
static pthread_key_t error_key;
static bool has_error_key;

static void make_error_key(void) { has_error_key = pthread_key_create(&error_key, free) == 0; }

static seatkeeper_error *thread_error(void) {
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    pthread_once(&once, make_error_key);
    if (!has_error_key)
        return NULL;
    seatkeeper_error *error = pthread_getspecific(error_key);
    if (!error) {
        error = calloc(1, sizeof *error);
        if (pthread_setspecific(error_key, error) != 0) {
            free(error);
            return NULL;
        }
    }
    return error;
}

static bool fail(const seatkeeper_error *what, seatkeeper_error *error) {
    seatkeeper_error *kept = thread_error();
    if (kept)
        *kept = *what;
    if (error)
        *error = *what;
    return false;
}

static void *serve(void *unused) {
    for (;;) {
        pthread_mutex_lock(&lock);
        while (!first)
            pthread_cond_wait(&arrived, &lock);
        queued_call *next = first;
        first = next->next;
        pthread_mutex_unlock(&lock);
        seatkeeper_core_begin(&next->call);
    }
    return unused;
}

static void finish(call *c) {
    queued_call *queued = (queued_call *)c;
    pthread_mutex_lock(&lock);
    queued->done = true;
    pthread_cond_broadcast(&queued->answered);
    pthread_mutex_unlock(&lock);
}

/* The caller must hold the lock. */
static void enqueue(queued_call *queued) {
    queued->next = NULL;
    queued->done = false;
    *(first ? &last->next : &first) = queued;
    last = queued;
    pthread_cond_signal(&arrived);
}

static void hand_over(queued_call *queued) {
    int cancel_state;
    pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &cancel_state);
    pthread_cond_init(&queued->answered, NULL);
    pthread_mutex_lock(&lock);
    enqueue(queued);
    while (!queued->done)
        pthread_cond_wait(&queued->answered, &lock);
    while (ending && !is_ending_thread)
        pthread_cond_wait(&survived, &lock);
    if (last == queued)
        last = NULL;
    pthread_mutex_unlock(&lock);
    pthread_cond_destroy(&queued->answered);
    pthread_setcancelstate(cancel_state, &cancel_state);
}

static bool opens_no_files(operation op) {
    return op == OP_REMAINING || op == OP_WAIT || op == OP_WAIT_VALID || op == OP_DETAIL ||
           op == OP_ACTIVITY;
}

static bool perform(call *c, seatkeeper_error *error) {
    const seatkeeper_error *gone = seatkeeper_platform_gone();
    if (gone)
        return fail(gone, error);
    if (!running)
        return c->op == OP_CLOSE || c->op == OP_CHECKIN || fail(&not_open, error);
    if (!opens_no_files(c->op))
        seatkeeper_platform_guard_stdio();
    c->finish = finish;
    c->from_callback = in_callback;
    queued_call queued = {.call = *c};
    hand_over(&queued);
    *c = queued.call;
    return !c->error.reason[0] || fail(&c->error, error);
}

static uint64_t result_of(call *c, seatkeeper_error *error) {
    perform(c, error);
    return c->result;
}

static void set_ending(bool value) {
    pthread_mutex_lock(&lock);
    ending = is_ending_thread = value;
    pthread_cond_broadcast(&survived);
    pthread_mutex_unlock(&lock);
}

void seatkeeper_announce_ending(void) { ending = true; }

void seatkeeper_begin_ending(void) {
    enum { LIMIT_SECONDS = 3 }; /* the Go part itself gives up after 2 seconds */
    /* The call is static, because it can outlast this function. */
    static queued_call closing = {.call = {.op = OP_CLOSE_ALL, .finish = finish},
                                  .answered = PTHREAD_COND_INITIALIZER,
                                  .done = true};
    set_ending(true);
    if (!running || seatkeeper_platform_gone())
        return;
    seatkeeper_platform_guard_stdio();
    struct timespec limit;
    clock_gettime(CLOCK_REALTIME, &limit);
    limit.tv_sec += LIMIT_SECONDS;
    pthread_mutex_lock(&lock);
    if (closing.done)
        enqueue(&closing);
    while (!closing.done && pthread_cond_timedwait(&closing.answered, &lock, &limit) == 0) {
    }
    pthread_mutex_unlock(&lock);
}

void seatkeeper_cancel_ending(void) { set_ending(false); }

/* Starts the library's threads unless they are running. After a failure, it can be called again. */
static const seatkeeper_error *start(void) {
    static pthread_mutex_t starting = PTHREAD_MUTEX_INITIALIZER;
    const seatkeeper_error *failure = seatkeeper_platform_gone();
    if (failure || running)
        return failure;
    int cancel_state;
    pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &cancel_state);
    seatkeeper_platform_pin(); /* before the lock, because a constructor may hold the loader's */
    pthread_mutex_lock(&starting);
    if (!deadlines)
        deadlines = seatkeeper_platform_share(DEADLINES * sizeof(deadline));
    if (!running)
        failure = deadlines ? seatkeeper_platform_start(serve) : &seatkeeper_no_memory;
    if (!running && !failure) {
        running = true;
        atexit(seatkeeper_close_all);
    }
    pthread_mutex_unlock(&starting);
    pthread_setcancelstate(cancel_state, &cancel_state);
    return failure;
}

const char *seatkeeper_version(void) { return SEATKEEPER_VERSION; }

const seatkeeper_error *seatkeeper_last_error(void) {
    const seatkeeper_error *error = thread_error();
    return error ? error : &no_error_storage;
}

seatkeeper_session seatkeeper_open(const char *const *options, seatkeeper_error *error) {
    const seatkeeper_error *failure = start();
    call c = {.op = OP_OPEN, .options = options, .deadlines = deadlines};
    if (!failure && !seatkeeper_platform_environment(&c.environment))
        failure = &seatkeeper_no_memory;
    if (failure)
        fail(failure, error);
    else if (perform(&c, error) && !c.keep_signals)
        seatkeeper_platform_hook_signals();
    free(c.environment);
    return c.result;
}

bool seatkeeper_close(seatkeeper_session session, seatkeeper_error *error) {
    return perform(&(call){.op = OP_CLOSE, .handle = session}, error);
}

void seatkeeper_close_all(void) {
    if (running && !seatkeeper_platform_gone())
        perform(&(call){.op = OP_CLOSE_ALL}, NULL);
}

/* Idle time needs little precision, so a thread passes on at most ten reports per second. */
void seatkeeper_report_activity(seatkeeper_session session) {
    enum { PAUSE_NS = 100000000 };
    static _Thread_local seatkeeper_session reported;
    static _Thread_local clock_reading next;
    clock_reading now = read_clocks();
    if (session == reported && now.boot < next.boot && now.wall < next.wall)
        return;
    reported = session;
    next = (clock_reading){now.boot + PAUSE_NS, now.wall + PAUSE_NS};
    perform(&(call){.op = OP_ACTIVITY, .handle = session}, NULL);
}

seatkeeper_seat seatkeeper_request(seatkeeper_session session, const char *feature, int32_t count,
                                   int64_t wait_ms, seatkeeper_error *error) {
    call c = {
        .op = OP_REQUEST, .handle = session, .text = feature, .number = count, .millis = wait_ms};
    return result_of(&c, error);
}

seatkeeper_seat seatkeeper_checkout(seatkeeper_session session, const char *feature, int32_t count,
                                    int64_t wait_ms, seatkeeper_error *error) {
    seatkeeper_seat seat = seatkeeper_request(session, feature, count, wait_ms, error);
    seatkeeper_error refusal = no_error;
    if (!seat || seatkeeper_wait(seat, SEATKEEPER_PENDING, -1, &refusal) != SEATKEEPER_LOST)
        return seat;
    seatkeeper_checkin(seat, NULL);
    fail(&refusal, error);
    return 0;
}

bool seatkeeper_checkin(seatkeeper_seat seat, seatkeeper_error *error) {
    return perform(&(call){.op = OP_CHECKIN, .handle = seat}, error);
}

bool seatkeeper_valid(seatkeeper_seat seat) {
    const deadline *table = deadlines;
    if (table && before_deadline(table, seat))
        return true;
    if (seatkeeper_platform_forked())
        return fail(&ended_in_parent, NULL);
    /* Go knows why the seat is not valid, and also knows the seats that did not fit the table. */
    seatkeeper_state state = seatkeeper_wait(seat, SEATKEEPER_LOST, 0, NULL);
    return state == SEATKEEPER_ACTIVE || state == SEATKEEPER_EXPIRING;
}

bool seatkeeper_wait_valid(seatkeeper_seat seat, int64_t timeout_ms, seatkeeper_error *error) {
    const deadline *table = deadlines;
    if (table && before_deadline(table, seat))
        return true;
    if (seatkeeper_platform_forked())
        return fail(&ended_in_parent, error);
    return perform(&(call){.op = OP_WAIT_VALID, .handle = seat, .millis = timeout_ms}, error);
}

int64_t seatkeeper_remaining_ms(seatkeeper_seat seat) {
    return (int64_t)result_of(&(call){.op = OP_REMAINING, .handle = seat}, NULL);
}

seatkeeper_state seatkeeper_wait(seatkeeper_seat seat, seatkeeper_state known, int64_t timeout_ms,
                                 seatkeeper_error *error) {
    call c = {.op = OP_WAIT, .handle = seat, .number = (int32_t)known, .millis = timeout_ms};
    return (seatkeeper_state)result_of(&c, error);
}

static void run_callback(seatkeeper_callback callback, seatkeeper_seat seat, seatkeeper_state state,
                         void *context) {
    in_callback = true;
    callback(seat, state, context);
    in_callback = false;
}

bool seatkeeper_on_change(seatkeeper_seat seat, seatkeeper_callback callback, void *context,
                          seatkeeper_error *error) {
    listener l = {callback, context, run_callback};
    return perform(&(call){.op = OP_ON_CHANGE, .handle = seat, .listener = &l}, error);
}

bool seatkeeper_renew(seatkeeper_seat seat, seatkeeper_error *error) {
    return perform(&(call){.op = OP_RENEW, .handle = seat}, error);
}

bool seatkeeper_borrow(seatkeeper_seat seat, int64_t term_ms, seatkeeper_error *error) {
    return perform(&(call){.op = OP_BORROW, .handle = seat, .millis = term_ms}, error);
}

bool seatkeeper_return(seatkeeper_seat seat, seatkeeper_error *error) {
    return perform(&(call){.op = OP_RETURN, .handle = seat}, error) &&
           seatkeeper_checkin(seat, error);
}

bool seatkeeper_detail(seatkeeper_seat seat, const char *name, char *buffer, size_t size,
                       seatkeeper_error *error) {
    if (buffer && size > 0)
        buffer[0] = '\0';
    call c = {.op = OP_DETAIL, .handle = seat, .text = name, .buffer = buffer, .size = size};
    return perform(&c, error);
}

bool seatkeeper_machine_code(const char *vendor, char *buffer, size_t size,
                             seatkeeper_error *error) {
    if (buffer && size > 0)
        buffer[0] = '\0';
    const seatkeeper_error *failure = start();
    call c = {.op = OP_MACHINE_CODE, .text = vendor, .buffer = buffer, .size = size};
    return failure ? fail(failure, error) : perform(&c, error);
}
