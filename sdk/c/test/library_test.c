/* Tests threads, callbacks, fork and signals. The suite in ../../conformance runs it. */
#include <pthread.h>
#include <sched.h>
#include <seatkeeper.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#define CHECK(condition) check(condition, #condition, __LINE__)
#define REFUSED(call, why) CHECK(!(call) && !strcmp(seatkeeper_last_error()->reason, why))

enum { THREADS = 32, CHECKOUTS = 1000, HOUR = 3600000 };

static seatkeeper_session session;
static seatkeeper_seat held;
static atomic_int counter;

static void check(bool holds, const char *text, int line) {
    if (!holds) {
        fprintf(stderr, "line %d: %s (last error: %s)\n", line, text,
                seatkeeper_last_error()->message);
        _exit(1);
    }
}

static seatkeeper_seat take(seatkeeper_session from) {
    seatkeeper_seat seat = seatkeeper_checkout(from, "many", 1, 0, NULL);
    CHECK(seat && seatkeeper_valid(seat));
    return seat;
}

static void hold(void) {
    session = seatkeeper_open(NULL, NULL);
    held = take(session);
}

static int status_of_child(void (*run)(void)) {
    int status = -1;
    pid_t child = fork();
    if (child == 0) {
        run();
        seatkeeper_close_all();
        _exit(0);
    }
    CHECK(waitpid(child, &status, 0) == child);
    return status;
}

static void in_threads(int count, void *(*run)(void *), void (*meanwhile)(void)) {
    pthread_t threads[THREADS];
    counter = 0;
    for (int i = 0; i < count; i++)
        CHECK(pthread_create(&threads[i], NULL, run, NULL) == 0);
    if (meanwhile)
        meanwhile();
    for (int i = 0; i < count; i++)
        pthread_join(threads[i], NULL);
}

static void await_counter(int least) {
    while (counter < least)
        sched_yield();
}

static void count_signal(int number) { counter += number != 0; }

static void signals_stay_the_programs(void) {
    const int numbers[] = {SIGSEGV, SIGPIPE, SIGURG, SIGINT};
    struct sigaction own = {.sa_handler = count_signal}, before[4], after;
    for (int i = 0; i < 4; i++)
        sigaction(numbers[i], &own, &before[i]);
    hold();
    for (int i = 0; i < 4; i++) {
        sigaction(numbers[i], &before[i], &after);
        CHECK(after.sa_handler == count_signal && !(after.sa_flags & SA_ONSTACK));
    }
    sigset_t term;
    int got;
    sigemptyset(&term);
    sigaddset(&term, SIGTERM);
    pthread_sigmask(SIG_BLOCK, &term, NULL);
    kill(getpid(), SIGTERM);
    CHECK(seatkeeper_renew(held, NULL) && sigwait(&term, &got) == 0 && counter == 0);
    pthread_sigmask(SIG_UNBLOCK, &term, NULL);
}

static void child_is_refused(void) {
    CHECK(seatkeeper_valid(held));
    seatkeeper_report_activity(session); /* must not wait for the parent's threads */
    REFUSED(seatkeeper_valid(session), "after_fork");
    REFUSED(seatkeeper_open(NULL, NULL), "after_fork");
    REFUSED(seatkeeper_close(session, NULL), "after_fork");
    raise(SIGTERM);
}

static void parent_keeps_its_seat(void) {
    int status = status_of_child(child_is_refused);
    CHECK(WIFSIGNALED(status) && WTERMSIG(status) == SIGTERM && seatkeeper_renew(held, NULL));
}

static void bad_input_is_refused(void) {
    const char *bad[] = {"servers",     "colour=red", "forward=maybe", "timeout_ms=-1",
                         "vendor_key=", "user=\xff",  "license_path=."};
    for (size_t i = 0; i < sizeof bad / sizeof *bad; i++) {
        const char *options[] = {bad[i], NULL};
        REFUSED(seatkeeper_open(options, NULL), "invalid");
    }
    char small[5];
    REFUSED(seatkeeper_checkout(session, NULL, 1, 0, NULL), "invalid");
    REFUSED(seatkeeper_checkout(session, "many", 0, 0, NULL), "invalid");
    REFUSED(seatkeeper_checkout(held, "many", 1, 0, NULL), "closed");
    REFUSED(seatkeeper_on_change(held, NULL, NULL, NULL), "invalid");
    REFUSED(seatkeeper_return(held, NULL), "invalid");
    REFUSED(seatkeeper_detail(held, "colour", small, 5, NULL), "invalid");
    REFUSED(seatkeeper_detail(held, "feature", small, 4, NULL), "invalid");
    CHECK(seatkeeper_detail(held, "feature", small, 5, NULL) && !strcmp(small, "many"));
}

static void close_from_callback(seatkeeper_seat seat, seatkeeper_state state, void *own) {
    CHECK(state != SEATKEEPER_LOST && seatkeeper_renew(seat, NULL));
    seatkeeper_close(*(seatkeeper_session *)own, NULL);
    REFUSED(seatkeeper_valid(seat), "closed");
    counter++;
}

static void a_callback_may_call_the_library(void) {
    seatkeeper_session own = seatkeeper_open(NULL, NULL);
    counter = 0;
    CHECK(seatkeeper_on_change(take(own), close_from_callback, &own, NULL));
    await_counter(1);
}

static void *look_until_closed(void *unused) {
    while (seatkeeper_valid(held))
        counter++;
    CHECK(!strcmp(seatkeeper_last_error()->reason, "closed"));
    return unused;
}

/* A seat must stay valid for other threads while a second handle for it is being borrowed. */
static void borrow_and_close(void) {
    seatkeeper_seat twin = take(session);
    await_counter(1);
    CHECK(seatkeeper_borrow(twin, HOUR, NULL) && seatkeeper_remaining_ms(held) > HOUR / 2);
    CHECK(seatkeeper_checkin(held, NULL) && seatkeeper_return(twin, NULL));
}

static void *take_until_closed(void *unused) {
    for (seatkeeper_seat seat; (seat = seatkeeper_checkout(session, "many", 1, 0, NULL));
         counter++) {
        seatkeeper_report_activity(session);
        seatkeeper_checkin(seat, NULL);
    }
    CHECK(!strcmp(seatkeeper_last_error()->reason, "closed"));
    return unused;
}

static void close_during_use(void) {
    await_counter(100);
    seatkeeper_close(session, NULL);
    CHECK(seatkeeper_close(session, NULL));
}

static void touch(seatkeeper_seat seat, seatkeeper_state state, void *context) {
    *(uint64_t *)context = seat + state;
}

static void *take_and_return(void *unused) {
    seatkeeper_session own = seatkeeper_open(NULL, NULL);
    while (counter++ < CHECKOUTS) {
        seatkeeper_seat seat = take(own);
        void *context = malloc(sizeof(uint64_t)); /* the sanitizer detects a late callback */
        CHECK(seatkeeper_on_change(seat, touch, context, NULL));
        seatkeeper_checkin(seat, NULL);
        free(context);
        REFUSED(seatkeeper_valid(seat), "closed");
    }
    seatkeeper_close(own, NULL);
    seatkeeper_report_activity(own);
    return unused;
}

int main(void) {
    seatkeeper_report_activity(1);
    REFUSED(seatkeeper_valid(1), "closed");
#ifdef __linux__
    CHECK(status_of_child(hold) == 0); /* forked before the first session */
#endif
    signals_stay_the_programs();
    parent_keeps_its_seat();
    bad_input_is_refused();
    a_callback_may_call_the_library();
    in_threads(2, look_until_closed, borrow_and_close);
    in_threads(THREADS, take_until_closed, close_during_use);
    in_threads(THREADS, take_and_return, NULL);
}
