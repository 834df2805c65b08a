/*
 * NAME
 *     libseatkeeper - client library for the Seatkeeper floating license server
 *
 * SYNOPSIS
 *     const char *options[] = {"vendor_key=" VENDOR_KEY, "reacquire=true", NULL};
 *     seatkeeper_session session = seatkeeper_open(options, NULL);
 *     seatkeeper_seat seat = seatkeeper_checkout(session, "cad", 1, 0, NULL);
 *     while (seatkeeper_wait_valid(seat, -1, NULL))
 *         work();
 *     seatkeeper_close(session, NULL);
 *
 *     cc program.c $(pkg-config --cflags --libs seatkeeper)
 *
 * DESCRIPTION
 *     A program opens a session and checks out seats of the features that it needs. Background
 *     threads renew the seats with a heartbeat, follow the cluster's leader and retry failed
 *     requests. The program calls seatkeeper_wait_valid or seatkeeper_valid regularly to see
 *     whether it may continue.
 *
 *     Sessions and seats are identified by numeric handles. Handles are never reused, and 0 is
 *     never a valid handle. It is safe to pass a closed handle; the call fails with the reason
 *     "closed".
 *
 *     All strings are UTF-8. The library copies the strings that you pass to it, and you never
 *     have to free a string that it returns. All durations are in milliseconds.
 *
 * THREAD SAFETY
 *     You can call any function from any thread, including from a callback. Do not call the
 *     library from a signal handler, or from DllMain while a DLL is loading. No function is a
 *     pthread cancellation point. To interrupt a call that waits, close its seat or its session
 *     from another thread.
 *
 * ERRORS
 *     A function that fails returns 0 or false. It stores the error in *error unless error is
 *     NULL, and also makes it available through seatkeeper_last_error. Use the reason to handle
 *     an error in code, and show the message to the user. The most common reasons are:
 *
 *     no_seats         All seats of the feature are in use.
 *     no_feature       No license includes the feature.
 *     version          No license covers the requested version of the feature.
 *     license_expired  The license has expired.
 *     unreachable      The license server could not be reached.
 *     not_genuine      The license was not signed with any of the vendor_key options.
 *     reacquiring      The seat is lost, and the library is still trying to get it again.
 *     invalid          An argument or option is invalid.
 *     closed           The session or seat has been closed.
 *     after_fork       The call was made in a forked child process. See FORK.
 *     system           An operating system call failed, or a resource limit is too low.
 *
 * RESOURCES
 *     On Linux, the library needs 1.5 GB of virtual memory (ulimit -v), 170 MB of data (ulimit -d),
 *     12 threads (ulimit -u) and 10 free file descriptors (ulimit -n). About 20 MB are resident.
 *     If a limit is too low, seatkeeper_open fails with the reason "system". You can raise the
 *     limit and call it again. Never close file descriptors that the library has opened.
 *
 *     The library never uses the descriptors 0 to 2. If the program has closed one, the library
 *     fills it with a placeholder on which reads or writes fail with EBADF. To reopen it, use
 *     dup2 or freopen.
 *
 *     After the first seatkeeper_open, the module that contains the library stays loaded even if
 *     the program calls dlclose.
 *
 * EXIT AND SIGNALS
 *     The library releases all seats when the program calls exit(), and before SIGINT, SIGTERM
 *     or SIGHUP terminates the process. It does not interfere with signals that the program
 *     handles, ignores or blocks. If several plug-ins each contain a copy of the library, all
 *     copies release their seats. Close your sessions before you call exec or _exit.
 *
 *     On Linux, quick_exit() also releases the seats. If the main thread calls pthread_exit, the
 *     process exits about a second after the program's last thread. The library's threads block
 *     all signals except for faults such as SIGSEGV. A thread or process that a callback starts
 *     inherits this mask. On macOS, install all signal handlers with SA_ONSTACK, because they
 *     can run on the library's threads.
 *
 *     On Windows, the library releases all seats when the console window is closed. A DLL is
 *     notified of exit() too late to do so, so call atexit(seatkeeper_close_all) in your
 *     program. To release seats on Ctrl-C, also call seatkeeper_close_on_signal(SIGINT).
 *
 * FORK
 *     In a child process that was forked after the first call to seatkeeper_open (on macOS, after
 *     the library was loaded), seatkeeper_valid tells you whether the parent's seat is still
 *     valid. All other calls that use a session or a seat fail with the reason "after_fork". To
 *     check out seats in a child, either call exec or fork before opening the first session.
 *     Until the child calls exec or exits, it shares the parent's locks on the state file and
 *     on borrowed seats. It keeps the seat of a machine license locked if the parent is killed.
 *
 * ENVIRONMENT
 *     SEATKEEPER_ADDR, SEATKEEPER_TOKEN and the other SEATKEEPER_ variables provide defaults
 *     for options that you do not pass to seatkeeper_open. Each call to seatkeeper_open reads the
 *     environment again. If no option or variable gives an address, the library uses the
 *     connection that "seatkeeper connect" has saved for the user or the machine.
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

/* Handles for a session and for the seats of one checkout. 0 is never a valid handle. */
typedef uint64_t seatkeeper_session;
typedef uint64_t seatkeeper_seat;

/* Describes why a call failed. See ERRORS. */
typedef struct seatkeeper_error {
    char reason[64];   /* stable code for programs, such as "no_seats" */
    char message[960]; /* description for users; can change between releases */
} seatkeeper_error;

/* The state of a seat. */
typedef enum seatkeeper_state {
    SEATKEEPER_LOST = 0,     /* denied, expired, revoked or closed; stop using the seat */
    SEATKEEPER_ACTIVE = 1,   /* valid; the last heartbeat succeeded in time */
    SEATKEEPER_EXPIRING = 2, /* valid, but not renewed in time; in its grace period */
    SEATKEEPER_PENDING = 3   /* seatkeeper_request is still waiting for the result */
} seatkeeper_state;

/* Returns the library's version, which matches the server release that it was built with. */
SEATKEEPER_API const char *seatkeeper_version(void);

/*
 * Returns the most recent error of the calling thread. The result is never NULL. The thread's next
 * error overwrites it, and a successful call does not clear it.
 */
SEATKEEPER_API const seatkeeper_error *seatkeeper_last_error(void);

/*
 * Opens a session and returns its handle, or 0 on failure. It does not use the network; the session
 * connects at its first checkout.
 *
 * options is either NULL or a NULL-terminated array of up to 256 strings of the form "name=value".
 * Boolean options take "true" or "false" and default to false.
 *
 * Connection:
 *     servers        Comma-separated node addresses, such as "https://a:7800,https://b:7800",
 *                    or a connection string. Do not log it, because it can hold an access token.
 *     connection_file
 *                    Your program's own file with a connection string. If it exists, it takes
 *                    precedence over the connection that "seatkeeper connect" has saved.
 *     token          The access token. It leaves this host only over TLS, unless the addresses
 *                    start with http://.
 *     tenant         The tenant whose licenses are used.
 *     ca_cert        PEM file of the CA that signed the servers' certificates.
 *     client_cert    PEM file of the client certificate, for mutual TLS.
 *     client_key     PEM file of the client certificate's private key.
 *     proxy          URL of an HTTP proxy to connect through, such as "http://user:pw@proxy:3128",
 *                    or "none". By default, https addresses fall back to HTTPS_PROXY if a direct
 *                    connection fails.
 *     forward        Boolean. Ask followers to forward requests to the leader instead of
 *                    redirecting. Rarely needed, because the SDK falls back to this.
 *     timeout_ms     How long a call tries to reach the cluster. The default is 30000, but a
 *                    first checkout gives up after 10 seconds if no node accepts a connection.
 *     env_prefix     Prefix of your own environment variables. With "ACME", the library reads
 *                    ACME_LICENSE_SERVERS, ACME_LICENSE_TOKEN and so on first.
 *
 * Heartbeats and retries:
 *     check_interval_ms   The longest time between two heartbeats, if it is shorter than the
 *                         server's interval. The minimum is 10000.
 *     attempt_timeout_ms  How long a call waits for one node. The default is 2000.
 *     retry_count         How many times a call tries all nodes. The minimum is 3. By default, a
 *                         call retries until timeout_ms has passed.
 *     retry_interval_ms   The longest delay between two rounds of retries. The default is 5000,
 *                         and the minimum is 1000.
 *
 * License selection and verification:
 *     variant        Use only license entries with this variant, such as an edition.
 *     vendor_key     Your public key. Seats are accepted only if their license was signed
 *                    with it. Repeat the option to accept several keys.
 *     license_path   A machine license file, or a directory of such files with the extension
 *                    ".lic". They work without a server. Requires vendor_key.
 *     require_bound  Boolean. Reject licenses that are not bound to their cluster. Requires
 *                    vendor_key.
 *     refuse_forked  Boolean. Reject a cluster that was copied or rolled back to an earlier
 *                    state. Requires vendor_key.
 *     mark_file      The file in which each cluster's log position is recorded, in order to
 *                    detect a copied or rolled-back cluster.
 *
 * Recovery:
 *     reacquire      Boolean. Check out a lost seat again in the background, for example after
 *                    the machine has slept, and wait in the queue if no seat is free. The seat
 *                    is SEATKEEPER_LOST until then, and gets a new fencing token. After a final
 *                    denial, the library tries again once a minute. The seat stays lost only
 *                    if an operator revoked it, or if refuse_forked rejects the cluster.
 *     application    A name under which the session is saved, so that the program gets the
 *                    same seats back if it restarts on the same host after a crash.
 *     state_file     The file in which the session is saved. It overrides application.
 *                    Hosts must not share this file.
 *
 * Identity:
 *     user           The user name. It defaults to the user that the access token is scoped to,
 *                    or else to the login name.
 *     host           The host name. It defaults to the name of this machine.
 *     display        The display name, for licenses that share seats by display.
 *     vendor_defined Any text, such as a job ID, for licenses that share seats by "vendor".
 *     project        The project that usage is attributed to.
 *     instance_id    A stable identifier of the workload, such as a pod or virtual machine.
 *
 * Other:
 *     booking        The name of the booking whose seats are used.
 *     booking_optional
 *                    Boolean. Use unbooked seats if the booking does not exist.
 *     borrow_folder  The directory in which borrowed seats are stored.
 *     keep_signals   Boolean. Do not install signal handlers. See EXIT AND SIGNALS.
 */
SEATKEEPER_API seatkeeper_session seatkeeper_open(const char *const *options,
                                                  seatkeeper_error *error);

/*
 * Closes a session, releases its seats and cancels its pending checkouts. If the cluster does not
 * respond within 2 seconds, it returns false. The session is closed even then, and its seats become
 * free when their leases expire. Closing a session twice is not an error.
 */
SEATKEEPER_API bool seatkeeper_close(seatkeeper_session session, seatkeeper_error *error);

/*
 * Closes all sessions without waiting for running callbacks. Use it in a program's exit handlers.
 * A plug-in must not call it, because other plug-ins may share the library.
 */
SEATKEEPER_API void seatkeeper_close_all(void);

/*
 * Tells the library that the program's current handler for a signal terminates the process. The
 * library then releases all seats before that handler runs. number must be SIGINT, SIGTERM or
 * SIGHUP. Call this function after seatkeeper_open. Installing another handler afterward undoes it.
 */
SEATKEEPER_API void seatkeeper_close_on_signal(int number);

/*
 * Reports that the user is active, so that a policy's idle timeout can reclaim the session's seats
 * when the reports stop. The idle time is the time since the last report, and includes sleep. A
 * session without any report is never idle.
 *
 * You can call this function for every input event. It does not use the network, and only reads
 * the clock if the thread has reported for the same session in the last 100 ms. It does nothing
 * for a closed session, or in a forked child.
 *
 * A reclaimed seat is lost with the reason "timeout". With the option reacquire, the library checks
 * it out again after the next report, and seatkeeper_wait_valid then waits for it.
 */
SEATKEEPER_API void seatkeeper_report_activity(seatkeeper_session session);

/*
 * Checks out count seats of a feature and returns a seat handle, or 0 on failure. feature is a name
 * such as "cad", optionally with a minimum version, as in "cad:2026.1".
 *
 * The call uses a matching machine license (see the option license_path), or else a seat that is
 * borrowed on this machine. Otherwise it contacts the cluster. If no seat is free, it waits in the
 * queue for up to wait_ms and then fails with the reason "no_seats". Pass 0 to fail immediately,
 * unless the user has set SEATKEEPER_WAIT, or the vendor's form of it, to a duration such as 30m.
 * That variable replaces a wait of 0 until the program has had its first seat.
 *
 * If the session already holds the requested seats, the new handle shares them. They are released
 * when the last handle is checked in.
 */
SEATKEEPER_API seatkeeper_seat seatkeeper_checkout(seatkeeper_session session, const char *feature,
                                                   int32_t count, int64_t wait_ms,
                                                   seatkeeper_error *error);

/*
 * Like seatkeeper_checkout, but returns immediately. The seat's state is SEATKEEPER_PENDING until
 * the checkout is granted or denied. Use seatkeeper_wait or seatkeeper_on_change to get the result.
 * You must check in the handle even if the checkout is denied. Checking in a pending seat cancels
 * the request.
 */
SEATKEEPER_API seatkeeper_seat seatkeeper_request(seatkeeper_session session, const char *feature,
                                                  int32_t count, int64_t wait_ms,
                                                  seatkeeper_error *error);

/*
 * Releases a seat and closes its handle. If the cluster does not respond within 2 seconds, it
 * returns false, but the handle is still closed. A borrowed seat stays borrowed on this machine;
 * see seatkeeper_return.
 */
SEATKEEPER_API bool seatkeeper_checkin(seatkeeper_seat seat, seatkeeper_error *error);

/*
 * Returns whether the program may use the seat now, which is the case in the states
 * SEATKEEPER_ACTIVE and SEATKEEPER_EXPIRING. It reads the local clock and does not use the network,
 * so it is correct immediately after the machine wakes from sleep. If it returns false,
 * seatkeeper_last_error tells you why.
 *
 * For a valid seat, the call only compares a deadline in shared memory with the clock. It takes no
 * lock and allocates no memory. For any other seat, it waits for one of the library's threads to
 * supply the reason. It also does so for handles beyond the first 16384 that are open at once.
 *
 * In a forked child, it returns whether the parent's seat is valid, and the reason is always
 * "after_fork". If the parent is killed, the seat stays valid until its lease or its machine
 * license would expire.
 */
SEATKEEPER_API bool seatkeeper_valid(seatkeeper_seat seat);

/*
 * Like seatkeeper_valid, but waits for up to timeout_ms while the seat is pending or the library
 * is trying to get it again (see the option reacquire). A negative timeout waits indefinitely.
 * For a valid seat, the call is as fast as seatkeeper_valid. In a forked child, it never waits.
 *
 * If the library is still trying to get a lost seat when the time is over, the reason is
 * "reacquiring". After a revocation, a final denial or the idle timeout, the call fails at once
 * with the reason for the loss.
 */
SEATKEEPER_API bool seatkeeper_wait_valid(seatkeeper_seat seat, int64_t timeout_ms,
                                          seatkeeper_error *error);

/*
 * Returns how long the seat stays valid without further contact with the cluster, or 0 if the seat
 * is not valid.
 */
SEATKEEPER_API int64_t seatkeeper_remaining_ms(seatkeeper_seat seat);

/*
 * Waits until the seat's state differs from known, the seat is closed or timeout_ms has passed, and
 * returns the current state. A timeout of 0 returns immediately, and a negative timeout waits
 * indefinitely. If the result is SEATKEEPER_LOST, *error explains why.
 *
 * A seat that was lost because the cluster was unreachable becomes active again if the connection
 * recovers while the cluster still holds its lease, or if the option reacquire is set.
 */
SEATKEEPER_API seatkeeper_state seatkeeper_wait(seatkeeper_seat seat, seatkeeper_state known,
                                                int64_t timeout_ms, seatkeeper_error *error);

/* The type of the callback that seatkeeper_on_change registers. */
typedef void (*seatkeeper_callback)(seatkeeper_seat seat, seatkeeper_state state, void *context);

/*
 * Registers a callback that is called with the seat's current state, and then after each change of
 * state. Callbacks run one at a time on the library's threads, and do not delay heartbeats. On
 * Linux, those threads have 2 MiB of stack.
 *
 * The callback can get the same state twice in a row: when the seat has a new fencing token, and
 * when the library starts or stops trying to get a lost seat again.
 *
 * seatkeeper_checkin and seatkeeper_close wait for a running callback to finish, so you can free
 * context after they return.
 */
SEATKEEPER_API bool seatkeeper_on_change(seatkeeper_seat seat, seatkeeper_callback callback,
                                         void *context, seatkeeper_error *error);

/*
 * Renews a seat immediately. The library renews seats automatically, so few programs need this
 * function. A lost seat is checked out again without waiting and gets a new fencing token, unless
 * an operator or the idle timeout revoked it. A borrowed seat is extended by a full borrow period
 * from now. A valid seat of a machine license is left unchanged.
 */
SEATKEEPER_API bool seatkeeper_renew(seatkeeper_seat seat, seatkeeper_error *error);

/*
 * Borrows a checked-out seat, so that it can be used offline for term_ms. The handle stays valid,
 * and later runs of the program on this machine use the borrowed seat too. The license must allow
 * borrowing.
 */
SEATKEEPER_API bool seatkeeper_borrow(seatkeeper_seat seat, int64_t term_ms,
                                      seatkeeper_error *error);

/*
 * Returns a borrowed seat to the cluster early. On success, the handle is closed. The call fails if
 * another program on this machine is using one of the seats that were borrowed together.
 */
SEATKEEPER_API bool seatkeeper_return(seatkeeper_seat seat, seatkeeper_error *error);

/* A buffer of this size is large enough for any result of seatkeeper_detail but "attributes". */
#define SEATKEEPER_DETAIL_SIZE 1024
/* A buffer of this size is large enough for the detail "attributes". */
#define SEATKEEPER_ATTRIBUTES_SIZE 16384

/*
 * Copies one property of a granted seat into buffer as a NUL-terminated string. It fails if size is
 * too small. If vendor_key is set, the license properties are read from the signed license file.
 * name is one of:
 *
 *     feature        The name of the feature.
 *     version        The highest version of the feature that the license covers.
 *     count          The number of seats.
 *     lease_id       The ID of the lease, an unsigned 64-bit number.
 *     fencing_token  An unsigned 64-bit number that increases with each grant. A service can
 *                    verify it, together with lease_id, to check that the lease is current.
 *     borrowed       "true" if the seat is borrowed, otherwise "false".
 *     machine_license
 *                    "true" if the seat comes from a machine license, otherwise "false". Such a
 *                    seat has 0 as its lease_id and fencing_token, and cannot be borrowed.
 *     license_id     The ID of the license.
 *     customer       The customer that the license was issued to.
 *     vendor         The vendor that issued the license.
 *     variant        Free text from the vendor, such as an edition.
 *     expires        When the license expires, such as "2031-01-01T00:00:00Z". It is empty
 *                    if the license never expires.
 *     revision       An opaque text that changes whenever seatkeeper_on_change would report a
 *                    change. Poll it if your program cannot take callbacks from other threads.
 *     attribute.KEY  The value of the license's attribute KEY, such as "attribute.cores". The case
 *                    of KEY is ignored. The result is empty if there is no such attribute.
 *     attributes     All attributes in the form KEY=value, separated by line feeds. The keys are in
 *                    uppercase. Use a buffer of SEATKEEPER_ATTRIBUTES_SIZE bytes.
 */
SEATKEEPER_API bool seatkeeper_detail(seatkeeper_seat seat, const char *name, char *buffer,
                                      size_t size, seatkeeper_error *error);

/*
 * Copies this machine's code into buffer as a NUL-terminated string. The user sends you the code,
 * and you sign a machine license for it. vendor is the vendor name in your public key; each vendor
 * gets a different code. A buffer of SEATKEEPER_DETAIL_SIZE bytes is large enough.
 *
 * The call fails if the operating system has no machine ID, as in many containers. It needs no
 * session, but it starts the library, so RESOURCES and FORK apply as after seatkeeper_open.
 */
SEATKEEPER_API bool seatkeeper_machine_code(const char *vendor, char *buffer, size_t size,
                                            seatkeeper_error *error);

#ifdef __cplusplus
}
#endif

#endif
