/* The interface through which the C part of the library calls the Go part. */
#ifndef SEATKEEPER_CALL_H
#define SEATKEEPER_CALL_H

#include "../include/seatkeeper.h"
#include "deadline.h"

typedef enum {
    OP_OPEN,
    OP_CLOSE,
    OP_CLOSE_ALL,
    OP_ACTIVITY,
    OP_REQUEST,
    OP_CHECKIN,
    OP_REMAINING,
    OP_WAIT,
    OP_WAIT_VALID,
    OP_ON_CHANGE,
    OP_RENEW,
    OP_BORROW,
    OP_RETURN,
    OP_DETAIL,
    OP_MACHINE_CODE,
} operation;

typedef struct {
    seatkeeper_callback callback;
    void *context;
    /* Runs the callback with the thread's in_callback flag set. */
    void (*run)(seatkeeper_callback, seatkeeper_seat, seatkeeper_state, void *);
} listener;

/* A call is allocated on the calling thread's stack. That thread sleeps until finish is called. */
typedef struct call {
    operation op;
    uint64_t handle;
    const char *const *options;
    char **environment; /* NULL if Go reads the current environment by itself */
    deadline *deadlines;
    const char *text;
    int32_t number;
    int64_t millis;
    char *buffer;
    size_t size;
    const listener *listener;
    bool from_callback;

    uint64_t result;
    bool keep_signals;
    seatkeeper_error error;
    void (*finish)(struct call *);
} call;

#endif
