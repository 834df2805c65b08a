/*
 * Usage: unelevated COMMAND-LINE
 * Runs a command without elevation, and exits with its exit code.
 */
#include <stdio.h>
#include <windows.h>

int main(int argc, char **argv) {
    HANDLE own;
    TOKEN_LINKED_TOKEN limited;
    DWORD size, code;
    STARTUPINFOA startup = {.cb = sizeof startup};
    PROCESS_INFORMATION child;
    if (argc != 2 || !OpenProcessToken(GetCurrentProcess(), TOKEN_QUERY, &own) ||
        !GetTokenInformation(own, TokenLinkedToken, &limited, sizeof limited, &size) ||
        !CreateProcessAsUserA(limited.LinkedToken, NULL, argv[1], NULL, NULL, TRUE, 0, NULL, NULL,
                              &startup, &child)) {
        fprintf(stderr, "cannot start the command: error %lu\n", GetLastError());
        return 99;
    }
    WaitForSingleObject(child.hProcess, INFINITE);
    GetExitCodeProcess(child.hProcess, &code);
    return (int)code;
}
