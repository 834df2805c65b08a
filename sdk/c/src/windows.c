/* Startup, exit, console events and host settings for Windows, where the loader starts Go. */
#include "platform.h"

#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <windows.h>

static void *(*serve_calls)(void *);
static _Atomic(HANDLE) serving_thread;
static atomic_bool ctrl_c_ends_process;

/* Pin the DLL. Go's threads cannot be stopped, so FreeLibrary must not unload their code. */
__attribute__((constructor)) static void pin_module(void) {
    HMODULE module;
    GetModuleHandleExW(GET_MODULE_HANDLE_EX_FLAG_PIN | GET_MODULE_HANDLE_EX_FLAG_FROM_ADDRESS,
                       (LPCWSTR)&serve_calls, &module);
}

void seatkeeper_platform_pin(void) {} /* pin_module has done it, because Go starts at load time */

void *seatkeeper_platform_share(size_t size) { return calloc(1, size); }

void seatkeeper_platform_guard_stdio(void) {} /* Go uses handles, and no descriptors */

bool seatkeeper_platform_forked(void) { return false; }

bool seatkeeper_platform_environment(char ***copy) {
    *copy = NULL;
    return true;
}

static DWORD WINAPI run(void *unused) {
    serve_calls(unused);
    return 0;
}

const seatkeeper_error *seatkeeper_platform_start(void *(*serve)(void *)) {
    serve_calls = serve;
    serving_thread = CreateThread(NULL, 0, run, NULL, 0, NULL);
    return serving_thread ? NULL : &seatkeeper_no_threads;
}

/* Windows terminates all other threads before it runs a DLL's exit handlers and destructors. */
const seatkeeper_error *seatkeeper_platform_gone(void) {
    static const seatkeeper_error exiting = {"closed", "the process is exiting"};
    return serving_thread && WaitForSingleObject(serving_thread, 0) == WAIT_OBJECT_0 ? &exiting
                                                                                     : NULL;
}

static BOOL WINAPI on_console_event(DWORD event) {
    bool from_keyboard = event == CTRL_C_EVENT || event == CTRL_BREAK_EVENT;
    if (event == CTRL_CLOSE_EVENT || (from_keyboard && ctrl_c_ends_process)) {
        seatkeeper_begin_ending();
        seatkeeper_cancel_ending(); /* the next handler may wait for the program's threads */
    }
    return FALSE;
}

void seatkeeper_platform_hook_signals(void) {
    static atomic_flag hooked = ATOMIC_FLAG_INIT;
    if (!atomic_flag_test_and_set(&hooked))
        SetConsoleCtrlHandler(on_console_event, TRUE);
}

void seatkeeper_close_on_signal(int number) {
    if (number == SIGINT) {
        ctrl_c_ends_process = true;
        seatkeeper_platform_hook_signals();
    }
}

/*
 * At startup, the Go runtime turns off the error dialogs, the crash reports and the priority boost
 * of the whole process. library.mk makes it call the following functions instead of the system's.
 */

UINT WINAPI seatkeeper_go_SetErrorMode(UINT mode) {
    (void)mode;
    return GetErrorMode();
}

HRESULT WINAPI seatkeeper_go_WerSetFlags(DWORD flags) {
    (void)flags;
    return S_OK;
}

BOOL WINAPI seatkeeper_go_SetProcessPriorityBoost(HANDLE process, BOOL disable) {
    (void)process, (void)disable;
    return TRUE;
}
