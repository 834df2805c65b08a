/* A vendor's plug-in that holds one seat between plugin_start and plugin_stop. */
#include <seatkeeper.h>

static seatkeeper_session session;
static seatkeeper_seat seat;

const char *plugin_start(void) {
    const char *options[] = {"env_prefix=ZETA", NULL};
    session = seatkeeper_open(options, NULL);
    seat = session ? seatkeeper_checkout(session, "steady", 1, 0, NULL) : 0;
    return seat ? "ok" : seatkeeper_last_error()->reason;
}

const char *plugin_valid(void) {
    return seatkeeper_valid(seat) ? "true" : seatkeeper_last_error()->reason;
}

const char *plugin_stop(void) {
    return seatkeeper_close(session, NULL) ? "ok" : seatkeeper_last_error()->reason;
}
