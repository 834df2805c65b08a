/* With -Wl,--wrap=SuspendThread, this ends a program as soon as its library suspends a thread. */
#include <stdio.h>
#include <windows.h>

DWORD WINAPI __wrap_SuspendThread(HANDLE thread) {
    (void)thread;
    puts("a thread was suspended");
    fflush(stdout);
    TerminateProcess(GetCurrentProcess(), 1);
    return 0;
}
