/*
 * Usage: host [ERROR-MODE]
 * Prints the error mode of the process after it has loaded the library, while it has a session, and
 * after it has closed the session. With STATIC, it is linked with the static library instead.
 */
#include <seatkeeper.h>
#include <stdio.h>
#include <stdlib.h>
#include <windows.h>

#ifdef STATIC
#define FUNCTION(name) name
#else
#define FUNCTION(name)                                                                             \
    ((__typeof__(&name))(void (*)(void))GetProcAddress(LoadLibraryA("libseatkeeper.dll"), #name))
#endif

int main(int argc, char **argv) {
    if (argc > 1)
        SetErrorMode((UINT)strtoul(argv[1], NULL, 0));
    printf("version=%s", FUNCTION(seatkeeper_version)());
    printf(" loaded=%#x", GetErrorMode());

    seatkeeper_error error;
    seatkeeper_session session = FUNCTION(seatkeeper_open)(NULL, &error);
    if (!session) {
        fprintf(stderr, "%s\n", error.message);
        return 1;
    }
    printf(" open=%#x", GetErrorMode());
    FUNCTION(seatkeeper_close)(session, NULL);
    printf(" closed=%#x", GetErrorMode());
    return 0;
}
