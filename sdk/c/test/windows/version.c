/* Prints the version resource of libseatkeeper.dll, as Explorer and installers read it. */
#include <stdio.h>
#include <windows.h>

int main(void) {
    static char resource[8192];
    void *numbers, *text;
    UINT size;
    if (!GetFileVersionInfoA("libseatkeeper.dll", 0, sizeof resource, resource) ||
        !VerQueryValueA(resource, "\\", &numbers, &size) ||
        !VerQueryValueA(resource, "\\StringFileInfo\\040904b0\\ProductVersion", &text, &size)) {
        fputs("the DLL has no version resource\n", stderr);
        return 1;
    }
    const VS_FIXEDFILEINFO *fixed = numbers;
    printf("%d.%d.%d %s", HIWORD(fixed->dwFileVersionMS), LOWORD(fixed->dwFileVersionMS),
           HIWORD(fixed->dwFileVersionLS), (char *)text);
    return 0;
}
