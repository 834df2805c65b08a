/*
 * NAME
 *     libseatkeeper - take a floating licence seat, keep it, give it back
 *
 * SYNOPSIS
 *     seatkeeper_session session = seatkeeper_open(NULL, NULL);
 *     seatkeeper_seat seat = seatkeeper_checkout(session, "cad", 1, 0, NULL);
 *     while (seatkeeper_valid(seat))
 *         work();
 *     seatkeeper_close(session, NULL);
 *
 *     cc program.c $(pkg-config --cflags --libs seatkeeper)
 *
 * DESCRIPTION
 *     A session is one run of a program. The library's own threads renew its seats, follow the
 *     cluster's leader and repeat lost requests.
 *
 *     Sessions and seats are numbers that are never used twice; 0 is none. A call with a closed
 *     one is safe and fails with the reason "closed". Strings are UTF-8. The library keeps no
 *     string of yours and returns none that you must free. Times are milliseconds.
 *
 *     Any function may be called from any thread and from callbacks, but not from a signal
 *     handler, or from DllMain while a DLL loads. None is a cancellation point.
 *
 * ERRORS
 *     A function that fails returns 0 or false and fills in *error, which may be NULL. Compare
 *     the reason and show the message. The most frequent reasons:
 *
 *     no_seats         all seats are in use
 *     no_feature       there is no licence for the feature
 *     version          nor for this version
 *     license_expired  the licence has ended
 *     unreachable      no server answers
 *     not_genuine      no vendor_key has signed the licence
 *     invalid          an argument or option is wrong
 *     closed           the session or seat was closed
 *     after_fork       see FORK
 *     system           a file or thread could not be made
 *
 * EXIT AND SIGNALS
 *     Seats go back at exit(), and before SIGINT, SIGTERM or SIGHUP ends the process. Signals
 *     that the program handles, ignores or blocks are left to it. Install handlers of SIGCHLD
 *     and SIGPROF (on macOS, all) with SA_ONSTACK: they may run on the library's threads.
 *
 *     On Windows seats go back when the console is closed. A DLL hears of exit() too late, so
 *     call atexit(seatkeeper_close_all), and for Ctrl-C seatkeeper_close_on_signal(SIGINT).
 *
 * FORK
 *     In a child forked after the first seatkeeper_open (on macOS, after the library was
 *     loaded) no seat is valid and every call fails with "after_fork". The parent keeps its
 *     seats. To begin anew, exec in the child, or fork first. Until a child execs or ends, it
 *     shares the parent's locks on the state file and on borrowed seats.
 *
 * ENVIRONMENT
 *     SEATKEEPER_ADDR, SEATKEEPER_TOKEN and so on stand in for options that are not given. Set
 *     them before the first seatkeeper_open (on macOS, before the library is loaded).
 */
#ifndef SEATKEEPER_H
#define SEATKEEPER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#ifndef SEATKEEPER_API
#define SEATKEEPER_API
#endif

#ifdef __cplusplus
extern "C" {
#endif

typedef uint64_t seatkeeper_session;
typedef uint64_t seatkeeper_seat;

typedef struct seatkeeper_error {
    char reason[64];   /* a word that never changes */
    char message[960]; /* a sentence for people */
} seatkeeper_error;

typedef enum seatkeeper_state {
    SEATKEEPER_LOST = 0,     /* refused, run out, taken back or closed */
    SEATKEEPER_ACTIVE = 1,   /* the last heartbeat was answered in time */
    SEATKEEPER_EXPIRING = 2, /* one was missed; the program may go on during the grace */
    SEATKEEPER_PENDING = 3   /* seatkeeper_request has no answer yet */
} seatkeeper_state;

/* The release of the library, which is that of the server it was built with. */
SEATKEEPER_API const char *seatkeeper_version(void);

/* The latest error of the calling thread; never NULL. Its next error overwrites it. */
SEATKEEPER_API const seatkeeper_error *seatkeeper_last_error(void);

/*
 * Opens a session, without using the network. options is NULL, or up to 256 strings "name=value"
 * followed by NULL. Switches are true or false.
 *
 *     servers        the nodes, with commas between: "https://a:7800,https://b:7800"
 *     vendor_key     accept only seats of licences that this key signed; may be repeated
 *     require_bound  switch: refuse licences that are not bound to their cluster
 *     refuse_forked  switch: refuse a cluster that was copied or set back
 *     application    a name under which the next run finds the seats of one that crashed
 *     state_file     the same, with a file of your choice
 *     env_prefix     "ACME" reads ACME_LICENSE_SERVERS and so on first
 *     token, tenant  access token, and whose licences are used
 *     ca_cert, client_cert, client_key    PEM files
 *     forward        switch: the servers are behind a load balancer
 *     user, host, project, instance_id    who holds the seats; by default this process's names
 *     booking        the booking whose seats are used
 *     borrow_folder  where borrowed seats are kept
 *     timeout_ms     how long a call tries to reach the cluster; 30000 by default
 *     keep_signals   switch: install no signal handler
 */
SEATKEEPER_API seatkeeper_session seatkeeper_open(const char *const *options,
                                                  seatkeeper_error *error);

/*
 * Gives back the session's seats and ends the calls that wait for it. It fails if the cluster
 * has not answered in 2 s: the session is closed anyway, and the seats come back by expiry.
 * Closing twice is no error.
 */
SEATKEEPER_API bool seatkeeper_close(seatkeeper_session session, seatkeeper_error *error);

/* Closes all sessions, without waiting for callbacks. For exit hooks. */
SEATKEEPER_API void seatkeeper_close_all(void);

/*
 * Declares that the present handler of SIGINT, SIGTERM or SIGHUP ends the process: the seats go
 * back before it runs. A handler installed later cancels this. Call it after seatkeeper_open.
 */
SEATKEEPER_API void seatkeeper_close_on_signal(int number);

/*
 * Takes count seats of "feature" or "feature:least version". A seat borrowed on this machine
 * comes first. If none is free, it stands in the queue for up to wait_ms. Asking again for what
 * the session holds costs no second seat; the last check-in gives it back.
 */
SEATKEEPER_API seatkeeper_seat seatkeeper_checkout(seatkeeper_session session, const char *feature,
                                                   int32_t count, int64_t wait_ms,
                                                   seatkeeper_error *error);

/*
 * The same without blocking. The seat is SEATKEEPER_PENDING until it is granted or refused, and
 * must be checked in either way. An earlier check-in cancels the request.
 */
SEATKEEPER_API seatkeeper_seat seatkeeper_request(seatkeeper_session session, const char *feature,
                                                  int32_t count, int64_t wait_ms,
                                                  seatkeeper_error *error);

/* Closes one seat, as seatkeeper_close does all. A borrowed seat stays on this machine. */
SEATKEEPER_API bool seatkeeper_checkin(seatkeeper_seat seat, seatkeeper_error *error);

/*
 * Whether the program may go on. It reads the clock, not the network, so a machine that has
 * slept knows at once. After false, the last error says why.
 */
SEATKEEPER_API bool seatkeeper_valid(seatkeeper_seat seat);

/* How long the seat stays valid if nothing more is heard from the cluster. */
SEATKEEPER_API int64_t seatkeeper_remaining_ms(seatkeeper_seat seat);

/*
 * Waits until the state is not known any more, the seat is closed or the time is over, and
 * returns the state. A timeout of 0 only looks; a negative one has no end. With SEATKEEPER_LOST,
 * *error says why. A seat lost by silence turns active again if the cluster still holds it.
 */
SEATKEEPER_API seatkeeper_state seatkeeper_wait(seatkeeper_seat seat, seatkeeper_state known,
                                                int64_t timeout_ms, seatkeeper_error *error);

typedef void (*seatkeeper_callback)(seatkeeper_seat seat, seatkeeper_state state, void *context);

/*
 * Calls back with the present state, and then whenever it differs. Callbacks run one at a time
 * on the library's threads; heartbeats do not wait for them. Check-in and close do, so context
 * may be freed after them.
 */
SEATKEEPER_API bool seatkeeper_on_change(seatkeeper_seat seat, seatkeeper_callback callback,
                                         void *context, seatkeeper_error *error);

/*
 * Renews the seat now. A lost one is taken again, with a new fencing token, unless an operator
 * took it back. A borrowed one gets its term anew.
 */
SEATKEEPER_API bool seatkeeper_renew(seatkeeper_seat seat, seatkeeper_error *error);

/* Makes the seat usable without network for term_ms, in this run and later ones. */
SEATKEEPER_API bool seatkeeper_borrow(seatkeeper_seat seat, int64_t term_ms,
                                      seatkeeper_error *error);

/* Gives a borrowed seat back before its end. After success the seat is closed. */
SEATKEEPER_API bool seatkeeper_return(seatkeeper_seat seat, seatkeeper_error *error);

/* A buffer of this size holds any detail. */
#define SEATKEEPER_DETAIL_SIZE 1024

/*
 * Copies one detail of a granted seat into buffer, as text. With a vendor_key, those of the
 * licence are read from the signed file.
 *
 *     feature, version, count       what was granted; the highest version that is covered
 *     lease_id, fencing_token       unsigned 64-bit numbers, which a guarded resource verifies
 *     borrowed                      true or false
 *     license_id, customer, vendor, variant
 *     expires                       the licence's end, as 2031-01-01T00:00:00Z; empty for never
 */
SEATKEEPER_API bool seatkeeper_detail(seatkeeper_seat seat, const char *name, char *buffer,
                                      size_t size, seatkeeper_error *error);

#ifdef __cplusplus
}
#endif

#endif
