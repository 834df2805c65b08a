/* Conformance test driver. ../../conformance/doc_test.go describes its commands. */
#include <inttypes.h>
#include <seatkeeper.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { HOUR = 3600000, ARGUMENTS = 5 };

static char settings[ARGUMENTS][256];       /* the arguments as options; the first is vendor_key */
static seatkeeper_session session, keeping; /* keeping is that of the last "keep" */
static seatkeeper_seat seats[256];          /* indexed by the first letter of the feature */

static bool show(seatkeeper_seat seat) {
    const char *names[] = {"lease_id", "fencing_token", "borrowed", "customer", "expires"};
    char d[5][SEATKEEPER_DETAIL_SIZE];
    for (int i = 0; i < 5; i++)
        if (!seatkeeper_detail(seat, names[i], d[i], sizeof d[i], NULL))
            return false;
    return printf("%s %s %s %s %.4s\n", d[0], d[1], d[2], d[3], d[4]) > 0;
}

static bool terms(seatkeeper_seat seat) {
    const char *names[] = {"vendor", "variant", "expires", "attribute.Cores"};
    char d[4][SEATKEEPER_DETAIL_SIZE];
    for (int i = 0; i < 4; i++)
        if (!seatkeeper_detail(seat, names[i], d[i], sizeof d[i], NULL))
            return false;
    return printf("%s/%s/%.4s/%s\n", d[0], d[1], d[2], d[3][0] ? d[3] : "none") > 0;
}

static bool tuned(const char *feature) {
    const char *options[] = {settings[0],
                             "booking_optional=true",
                             "mark_file=marks",
                             "check_interval_ms=3600000",
                             "attempt_timeout_ms=1500",
                             "retry_count=5",
                             "retry_interval_ms=2000",
                             NULL};
    seatkeeper_session other = seatkeeper_open(options, NULL);
    return other && seatkeeper_checkout(other, feature, 1, 0, NULL);
}

static bool licensed(const char *feature, seatkeeper_seat *seat) {
    const char *options[] = {settings[0], "license_path=licénses 李", NULL};
    seatkeeper_session other = seatkeeper_open(options, NULL);
    return other && (*seat = seatkeeper_checkout(other, feature, 1, 0, NULL)) != 0;
}

static atomic_bool heard_loss;

static void hear(seatkeeper_seat seat, seatkeeper_state state, void *context) {
    (void)seat;
    (void)context;
    heard_loss = state == SEATKEEPER_LOST;
}

static bool keep(const char *feature, seatkeeper_seat *seat) {
    const char *options[] = {settings[0], "reacquire=true", "connection_file=connection.txt", NULL};
    keeping = seatkeeper_open(options, NULL);
    *seat = seatkeeper_checkout(keeping, feature, 1, 0, NULL);
    return *seat && seatkeeper_on_change(*seat, hear, NULL, NULL);
}

static bool reacquiring(seatkeeper_seat seat) {
    seatkeeper_error why;
    return !seatkeeper_wait_valid(seat, 0, &why) && !strcmp(why.reason, "reacquiring");
}

static bool act(const char *command, const char *feature, seatkeeper_seat *seat) {
    if (!strcmp(command, "tuned"))
        return tuned(feature);
    if (!strcmp(command, "licensed"))
        return licensed(feature, seat);
    if (!strcmp(command, "keep"))
        return keep(feature, seat);
    if (!strcmp(command, "take"))
        return (*seat = seatkeeper_checkout(session, feature, 1, 0, NULL)) != 0;
    if (!strcmp(command, "queue"))
        return (*seat = seatkeeper_checkout(session, feature, 1, HOUR, NULL)) != 0;
    if (!strcmp(command, "renew"))
        return seatkeeper_renew(*seat, NULL);
    if (!strcmp(command, "borrow"))
        return seatkeeper_borrow(*seat, HOUR, NULL);
    if (!strcmp(command, "return"))
        return seatkeeper_return(*seat, NULL);
    if (!strcmp(command, "checkin"))
        return seatkeeper_checkin(*seat, NULL);
    if (!strcmp(command, "cancel")) {
        *seat = seatkeeper_request(session, feature, 1, HOUR, NULL);
        return scanf("%*s") == 0 && seatkeeper_checkin(*seat, NULL);
    }
    if (strcmp(command, "lose"))
        abort();
    for (seatkeeper_state state = SEATKEEPER_ACTIVE; state != SEATKEEPER_LOST;)
        state = seatkeeper_wait(*seat, state, -1, NULL);
    return true;
}

static bool run(const char *command, const char *feature) {
    seatkeeper_seat *seat = &seats[(unsigned char)feature[0]];
    char text[SEATKEEPER_DETAIL_SIZE];
    if (!strcmp(command, "code"))
        return seatkeeper_machine_code(feature, text, sizeof text, NULL) && puts(text) >= 0;
    if (!strcmp(command, "machine"))
        return seatkeeper_detail(*seat, "machine_license", text, sizeof text, NULL) &&
               puts(text) >= 0;
    if (!strcmp(command, "show"))
        return seatkeeper_valid(*seat) && show(*seat);
    if (!strcmp(command, "terms"))
        return terms(*seat);
    if (!strcmp(command, "valid"))
        return puts(seatkeeper_valid(*seat) ? "true" : "false") >= 0;
    if (!strcmp(command, "active"))
        seatkeeper_report_activity(keeping);
    if (!strcmp(command, "await") || !strcmp(command, "active"))
        return puts(seatkeeper_wait_valid(*seat, -1, NULL) ? "true" : "false") >= 0;
    if (!strcmp(command, "reacquiring"))
        return puts(reacquiring(*seat) ? "true" : "false") >= 0;
    if (!strcmp(command, "heard"))
        return puts(heard_loss ? "lost" : "valid") >= 0;
    if (!strcmp(command, "remaining"))
        return printf("%" PRId64 "\n", seatkeeper_remaining_ms(*seat)) > 0;
    return act(command, feature, seat) && puts("ok") >= 0;
}

int main(int argc, char **argv) {
    const char *names[ARGUMENTS] = {"vendor_key", "proxy", "variant", "vendor_defined", "display"};
    const char *options[ARGUMENTS + 3] = {"application=sdktest", "user=Zoë 李"};
    char command[64], feature[64];
    for (int i = 0; i < ARGUMENTS && i + 1 < argc; i++) {
        snprintf(settings[i], sizeof settings[i], "%s=%s", names[i], argv[i + 1]);
        options[i + 2] = settings[i];
    }
    session = seatkeeper_open(options, NULL);
#ifdef _WIN32
    atexit(seatkeeper_close_all);
#endif
    while (scanf("%63s %63s", command, feature) == 2) {
        if (!run(command, feature))
            printf("%s: %s\n", seatkeeper_last_error()->reason, seatkeeper_last_error()->message);
        fflush(stdout);
    }
}
