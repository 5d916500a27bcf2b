// Rust's standard library needs bcryptprimitives.dll, which Wine 8 lacks. This one is only for tests.
#include <windows.h>

#include <ntsecapi.h>

__declspec(dllexport) BOOL WINAPI ProcessPrng(PBYTE data, SIZE_T length) {
    return RtlGenRandom(data, (ULONG)length);
}
