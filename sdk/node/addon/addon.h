/* Declarations that the files of the Node-API addon share. ../src/native.ts describes its exports.
 */
#ifndef SEATKEEPER_ADDON_H
#define SEATKEEPER_ADDON_H

#define NAPI_VERSION 8
#ifdef _WIN32
#define NAPI_EXTERN __declspec(dllimport) /* see windows.c */
#endif
#include <node_api.h>
#include <seatkeeper.h>

/*
 * The sessions and background calls of one JavaScript thread, which is either the main thread or a
 * worker. Only that thread may call the environment_ functions.
 */
typedef struct environment environment;

/* A library call that can block on the network. */
typedef bool (*blocking_call)(uint64_t handle, int64_t millis, seatkeeper_error *error);

/* Creates an environment that closes its sessions when the thread exits. Returns NULL on failure.
 */
environment *environment_create(napi_env env);

/* Makes a session end with the thread. Returns false if there is not enough memory. */
bool environment_adopt(environment *self, seatkeeper_session session);

/* Forgets a session that has been closed. */
void environment_forget(environment *self, seatkeeper_session session);

/*
 * Runs a call on a new thread. Returns a promise that resolves to undefined if the call succeeds,
 * and otherwise to the result of error_value.
 */
napi_value environment_start(environment *self, blocking_call call, uint64_t handle,
                             int64_t millis);

/* Closes a session. It is seatkeeper_close with the signature of a blocking_call. */
bool close_session(uint64_t session, int64_t unused, seatkeeper_error *error);

/* Converts an error to the array [reason, message], or returns NULL if the thread is exiting. */
napi_value error_value(napi_env env, const seatkeeper_error *error);

#endif
