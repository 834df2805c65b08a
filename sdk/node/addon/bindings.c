/*
 * Exposes libseatkeeper to JavaScript. ../src/native.ts declares the functions and validates their
 * arguments.
 *
 * Node-API calls fail while a worker is being terminated. A function then returns NULL. It must
 * never abort, because that would end the whole process.
 */
#include "addon.h"

#include <signal.h>
#include <stdlib.h>

enum { MAX_ARGUMENTS = 4 };

/* The arguments of one call. A missing or mistyped argument reads as 0, which is never a handle. */
typedef struct arguments {
    napi_env env;
    environment *thread;
    napi_value values[MAX_ARGUMENTS];
} arguments;

static arguments read_arguments(napi_env env, napi_callback_info info) {
    arguments in = {.env = env};
    size_t count = MAX_ARGUMENTS;
    void *data = NULL;
    napi_get_cb_info(env, info, &count, in.values, NULL, &data);
    in.thread = data;
    return in;
}

static uint64_t handle_of(const arguments *in) {
    uint64_t handle = 0;
    bool lossless;
    napi_get_value_bigint_uint64(in->env, in->values[0], &handle, &lossless);
    return handle;
}

static int64_t integer_at(const arguments *in, int index) {
    int64_t value = 0;
    napi_get_value_int64(in->env, in->values[index], &value);
    return value;
}

static napi_value out_of_memory(napi_env env) {
    napi_throw_error(env, "ENOMEM", "seatkeeper: out of memory");
    return NULL;
}

/* Returns a copy of a string, which the caller must free, or NULL on failure. */
static char *copy_string(napi_env env, napi_value value) {
    size_t length;
    if (napi_get_value_string_utf8(env, value, NULL, 0, &length) != napi_ok)
        return NULL;
    char *text = calloc(length + 1, 1);
    if (text)
        napi_get_value_string_utf8(env, value, text, length + 1, NULL);
    return text;
}

static napi_value string_value(napi_env env, const char *text) {
    napi_value value = NULL;
    napi_create_string_utf8(env, text, NAPI_AUTO_LENGTH, &value);
    return value;
}

static napi_value handle_value(napi_env env, uint64_t handle) {
    napi_value value = NULL;
    napi_create_bigint_uint64(env, handle, &value);
    return value;
}

static napi_value number_value(napi_env env, int64_t number) {
    napi_value value = NULL;
    napi_create_int64(env, number, &value);
    return value;
}

napi_value error_value(napi_env env, const seatkeeper_error *error) {
    napi_value pair;
    bool complete = napi_create_array(env, &pair) == napi_ok &&
                    napi_set_element(env, pair, 0, string_value(env, error->reason)) == napi_ok &&
                    napi_set_element(env, pair, 1, string_value(env, error->message)) == napi_ok;
    return complete ? pair : NULL;
}

static napi_value js_version(napi_env env, napi_callback_info info) {
    (void)info;
    return string_value(env, seatkeeper_version());
}

static napi_value js_last_error(napi_env env, napi_callback_info info) {
    (void)info;
    return error_value(env, seatkeeper_last_error());
}

static napi_value js_open(napi_env env, napi_callback_info info) {
    arguments in = read_arguments(env, info);
    uint32_t count, copied = 0;
    if (napi_get_array_length(env, in.values[0], &count) != napi_ok)
        return NULL;
    char **options = calloc((size_t)count + 1, sizeof *options);
    napi_value option;
    while (options && copied < count &&
           napi_get_element(env, in.values[0], copied, &option) == napi_ok &&
           (options[copied] = copy_string(env, option)))
        copied++;
    /* Never open a session with only some of its options, because vendor_key could be missing. */
    bool complete = options && copied == count;
    seatkeeper_session session = complete ? seatkeeper_open((const char **)options, NULL) : 0;
    while (copied > 0)
        free(options[--copied]);
    free(options);
    if (session && !environment_adopt(in.thread, session)) {
        seatkeeper_close(session, NULL);
        complete = false;
    }
    return complete ? handle_value(env, session) : out_of_memory(env);
}

static napi_value js_close_sync(napi_env env, napi_callback_info info) {
    arguments in = read_arguments(env, info);
    seatkeeper_close(handle_of(&in), NULL);
    environment_forget(in.thread, handle_of(&in));
    return NULL;
}

static napi_value js_close_all(napi_env env, napi_callback_info info) {
    (void)env;
    (void)info;
    seatkeeper_close_all();
    return NULL;
}

/*
 * If a signal has no listener, Node's default handler terminates the process. A JavaScript listener
 * would stop Ctrl-C from working while the event loop is busy, so the library releases the seats
 * before that handler runs. A worker cannot see the listeners, but only the default handler has
 * SA_RESETHAND. On Windows, the library cannot detect a listener that the program adds later.
 */
static napi_value js_close_on_signals(napi_env env, napi_callback_info info) {
    (void)env;
    (void)info;
#ifndef _WIN32
    const int signals[] = {SIGINT, SIGTERM};
    for (size_t i = 0; i < sizeof signals / sizeof *signals; i++) {
        struct sigaction now;
        if (sigaction(signals[i], NULL, &now) == 0 && now.sa_flags & SA_RESETHAND)
            seatkeeper_close_on_signal(signals[i]);
    }
#endif
    return NULL;
}

static napi_value js_report_activity(napi_env env, napi_callback_info info) {
    arguments in = read_arguments(env, info);
    seatkeeper_report_activity(handle_of(&in));
    return NULL;
}

static napi_value js_request(napi_env env, napi_callback_info info) {
    arguments in = read_arguments(env, info);
    char *feature = copy_string(env, in.values[1]);
    if (!feature)
        return out_of_memory(env);
    seatkeeper_seat seat = seatkeeper_request(handle_of(&in), feature, (int32_t)integer_at(&in, 2),
                                              integer_at(&in, 3), NULL);
    free(feature);
    return handle_value(env, seat);
}

static napi_value js_checkin_sync(napi_env env, napi_callback_info info) {
    arguments in = read_arguments(env, info);
    seatkeeper_checkin(handle_of(&in), NULL);
    return NULL;
}

static napi_value js_valid(napi_env env, napi_callback_info info) {
    arguments in = read_arguments(env, info);
    napi_value value = NULL;
    napi_get_boolean(env, seatkeeper_valid(handle_of(&in)), &value);
    return value;
}

static napi_value js_check_valid(napi_env env, napi_callback_info info) {
    arguments in = read_arguments(env, info);
    seatkeeper_error error;
    return seatkeeper_wait_valid(handle_of(&in), 0, &error) ? NULL : error_value(env, &error);
}

static napi_value js_remaining_ms(napi_env env, napi_callback_info info) {
    arguments in = read_arguments(env, info);
    return number_value(env, seatkeeper_remaining_ms(handle_of(&in)));
}

static napi_value js_state(napi_env env, napi_callback_info info) {
    arguments in = read_arguments(env, info);
    return number_value(env, seatkeeper_wait(handle_of(&in), SEATKEEPER_LOST, 0, NULL));
}

static napi_value js_detail(napi_env env, napi_callback_info info) {
    arguments in = read_arguments(env, info);
    char text[SEATKEEPER_DETAIL_SIZE];
    char *name = copy_string(env, in.values[1]);
    if (!name)
        return out_of_memory(env);
    bool found = seatkeeper_detail(handle_of(&in), name, text, sizeof text, NULL);
    free(name);
    return found ? string_value(env, text) : NULL;
}

static napi_value js_machine_code(napi_env env, napi_callback_info info) {
    arguments in = read_arguments(env, info);
    char code[SEATKEEPER_DETAIL_SIZE];
    char *vendor = copy_string(env, in.values[0]);
    if (!vendor)
        return out_of_memory(env);
    bool found = seatkeeper_machine_code(vendor, code, sizeof code, NULL);
    free(vendor);
    return found ? string_value(env, code) : NULL;
}

static bool check_in(uint64_t seat, int64_t unused, seatkeeper_error *error) {
    (void)unused;
    return seatkeeper_checkin(seat, error);
}

static bool renew(uint64_t seat, int64_t unused, seatkeeper_error *error) {
    (void)unused;
    return seatkeeper_renew(seat, error);
}

static bool return_borrowed(uint64_t seat, int64_t unused, seatkeeper_error *error) {
    (void)unused;
    return seatkeeper_return(seat, error);
}

static napi_value start(napi_env env, napi_callback_info info, blocking_call call) {
    arguments in = read_arguments(env, info);
    return environment_start(in.thread, call, handle_of(&in), integer_at(&in, 1));
}

static napi_value js_close(napi_env env, napi_callback_info info) {
    return start(env, info, close_session);
}

static napi_value js_checkin(napi_env env, napi_callback_info info) {
    return start(env, info, check_in);
}

static napi_value js_renew(napi_env env, napi_callback_info info) {
    return start(env, info, renew);
}

static napi_value js_borrow(napi_env env, napi_callback_info info) {
    return start(env, info, seatkeeper_borrow);
}

static napi_value js_return(napi_env env, napi_callback_info info) {
    return start(env, info, return_borrowed);
}

NAPI_MODULE_INIT() {
    static const struct {
        const char *name;
        napi_callback function;
    } functions[] = {
        {"version", js_version},
        {"lastError", js_last_error},
        {"open", js_open},
        {"close", js_close},
        {"closeSync", js_close_sync},
        {"closeAll", js_close_all},
        {"closeOnSignals", js_close_on_signals},
        {"reportActivity", js_report_activity},
        {"request", js_request},
        {"checkin", js_checkin},
        {"checkinSync", js_checkin_sync},
        {"valid", js_valid},
        {"checkValid", js_check_valid},
        {"remainingMs", js_remaining_ms},
        {"state", js_state},
        {"detail", js_detail},
        {"machineCode", js_machine_code},
        {"renew", js_renew},
        {"borrow", js_borrow},
        {"return", js_return},
    };
    environment *thread = environment_create(env);
    if (!thread)
        return out_of_memory(env);
    for (size_t i = 0; i < sizeof functions / sizeof *functions; i++) {
        napi_property_descriptor property = {
            .utf8name = functions[i].name, .method = functions[i].function, .data = thread};
        if (napi_define_properties(env, exports, 1, &property) != napi_ok)
            return NULL;
    }
    return exports;
}
