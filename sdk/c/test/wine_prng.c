/* bcryptprimitives.dll for Wine 8.0, which lacks it. Windows 10 has it, and Go needs it. */
#include <windows.h>

#include <ntsecapi.h>

__declspec(dllexport) BOOL WINAPI ProcessPrng(BYTE *buffer, SIZE_T size) {
    return RtlGenRandom(buffer, (ULONG)size);
}
