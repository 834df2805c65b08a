/*
 * Follows the changes in the program that Linux does not report to a library.
 *
 * If the main thread calls pthread_exit, the process should exit with its last thread. The
 * library's threads never end and block all signals, so the process would stay and keep its seats,
 * and not even SIGTERM would terminate it. The watcher therefore calls exit for the program.
 *
 * Each plug-in can contain a copy of the library, and the copies recognize each other's threads by
 * name. Copies from different releases must agree on format_name.
 */
#include "posix.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { NAME_SIZE = 16 }; /* the kernel's limit */

static pid_t this_thread(void) { return (pid_t)syscall(SYS_gettid); }

/* The name contains the thread's ID, because a thread that a callback creates inherits the name. */
static void format_name(char name[NAME_SIZE], pid_t thread) {
    snprintf(name, NAME_SIZE, "seatkpr:%u", (unsigned)thread % 10000000);
}

void seatkeeper_name_thread(void) {
    char name[NAME_SIZE];
    format_name(name, this_thread());
    prctl(PR_SET_NAME, name);
}

static bool is_library_thread(pid_t thread) {
    char path[64], expected[NAME_SIZE], name[NAME_SIZE + 1] = "";
    snprintf(path, sizeof path, "/proc/self/task/%d/comm", thread);
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return false;
    ssize_t length = read(fd, name, NAME_SIZE);
    close(fd);
    if (length < 1)
        return false;
    name[length - 1] = '\0'; /* the line feed */
    format_name(expected, thread);
    return strcmp(name, expected) == 0;
}

/* The link disappears when the main thread exits. See proc(5). */
static bool main_thread_has_exited(void) {
    char first;
    return readlink("/proc/self/exe", &first, 1) < 0 && errno == ENOENT;
}

/* The main thread stays in the list after it has exited. */
static bool only_library_threads_remain(void) {
    DIR *threads = opendir("/proc/self/task");
    if (!threads)
        return false;
    bool only_library = true;
    nlink_t entries = 0;
    for (const struct dirent *entry; only_library && (entry = readdir(threads)); entries++) {
        pid_t thread = atoi(entry->d_name); /* 0 for "." and ".." */
        if (thread != 0 && thread != getpid() && thread != this_thread())
            only_library = is_library_thread(thread);
    }
    /* The list can miss a thread while others start and exit, but the link count is exact. */
    struct stat directory;
    bool complete = fstat(dirfd(threads), &directory) == 0 && directory.st_nlink == entries;
    closedir(threads);
    return only_library && complete;
}

static void exit_after_last_thread(void) {
    /* Other copies now take this thread for the program's, so only one of them calls exit. */
    prctl(PR_SET_NAME, "seatkeeper");
    if (only_library_threads_remain())
        exit(0);
    seatkeeper_name_thread();
}

void *seatkeeper_watch_program(void *unused) {
    for (;;) {
        sleep(1);
        seatkeeper_platform_guard_stdio(); /* the library can reconnect at any time */
        if (main_thread_has_exited())
            exit_after_last_thread();
    }
    return unused;
}
