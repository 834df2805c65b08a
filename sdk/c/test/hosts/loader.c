/*
 * A host that loads plug-ins and does not link the library itself. It responds to each command with
 * a line. The commands are:
 *
 *     local FILE, global FILE            load a plug-in with RTLD_LOCAL or RTLD_GLOBAL
 *     start FILE, valid FILE, stop FILE  call the plug-in
 *     unload FILE                        call dlclose, and report whether the file is still loaded
 *     putenv NAME=VALUE, unsetenv NAME
 *     handle SIGTERM                     replace only the handler in the current action
 *     handled SIGTERM                    report how often that handler was called
 *     watch FILE                         exit with the status 3 once the plug-in's seat is invalid
 *     exit thread                        call pthread_exit, without a response
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static volatile sig_atomic_t handled;

static void count_signal(int number) { handled += number >= 0; }

/* Returns the handle of a loaded plug-in without changing its reference count, or NULL. */
static void *loaded(const char *file) {
    void *plugin = dlopen(file, RTLD_NOW | RTLD_NOLOAD);
    if (plugin)
        dlclose(plugin);
    return plugin;
}

static const char *call(const char *file, const char *command) {
    char name[80];
    snprintf(name, sizeof name, "plugin_%s", command);
    const char *(*function)(void);
    *(void **)&function = dlsym(loaded(file), name);
    return function();
}

static const char *run(const char *command, const char *argument) {
    if (!strcmp(command, "local") || !strcmp(command, "global"))
        return dlopen(argument, RTLD_NOW | (*command == 'g' ? RTLD_GLOBAL : 0)) ? "ok" : dlerror();
    if (!strcmp(command, "unload"))
        return dlclose(loaded(argument)) ? dlerror() : loaded(argument) ? "pinned" : "unloaded";
    if (!strcmp(command, "putenv"))
        return putenv(strdup(argument)) ? "failed" : "ok";
    if (!strcmp(command, "unsetenv"))
        return unsetenv(argument) ? "failed" : "ok";
    if (!strcmp(command, "handle")) {
        struct sigaction action;
        sigaction(SIGTERM, NULL, &action);
        action.sa_handler = count_signal;
        return sigaction(SIGTERM, &action, NULL) ? "failed" : "ok";
    }
    if (!strcmp(command, "handled"))
        return handled == 0 ? "0" : handled == 1 ? "1" : "more";
    if (!strcmp(command, "watch")) {
        puts("ok");
        while (!strcmp(call(argument, "valid"), "true"))
            usleep(100);
        _exit(3);
    }
    if (!strcmp(command, "exit"))
        pthread_exit(NULL);
    return call(argument, command);
}

int main(void) {
    setvbuf(stdout, NULL, _IOLBF, 0);
    char command[64], argument[256];
    while (scanf("%63s %255s", command, argument) == 2)
        puts(run(command, argument));
}
