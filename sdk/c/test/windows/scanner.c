/*
 * Usage: scanner FILE
 * For each line of input, it opens FILE as a virus scanner does, so that FILE cannot be replaced.
 * It closes FILE a moment after another program has begun to replace it.
 */
#include <stdio.h>
#include <windows.h>

static BOOL being_replaced(const char *name) {
    char pattern[MAX_PATH];
    snprintf(pattern, sizeof pattern, "%s.*.tmp", name);
    WIN32_FIND_DATAA found;
    HANDLE search = FindFirstFileA(pattern, &found);
    return search != INVALID_HANDLE_VALUE && FindClose(search);
}

/* A rename keeps the file open for a moment after it has its new name. */
static HANDLE open_when_unused(const char *name) {
    for (;;) {
        HANDLE file = CreateFileA(name, GENERIC_READ, FILE_SHARE_READ, NULL, OPEN_EXISTING, 0, 0);
        if (file != INVALID_HANDLE_VALUE || GetLastError() != ERROR_SHARING_VIOLATION)
            return file;
        Sleep(5);
    }
}

static void say(const char *line) {
    puts(line);
    fflush(stdout);
}

int main(int argc, char **argv) {
    char line[16];
    while (argc == 2 && fgets(line, sizeof line, stdin)) {
        HANDLE file = open_when_unused(argv[1]);
        say(file == INVALID_HANDLE_VALUE ? "failed" : "open");
        while (!being_replaced(argv[1]))
            Sleep(5);
        Sleep(200);
        CloseHandle(file);
        while (being_replaced(argv[1]))
            Sleep(5);
        say("closed");
    }
    return 0;
}
