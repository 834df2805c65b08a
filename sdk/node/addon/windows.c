/*
 * Finds the Node-API functions on Windows. An import library would name the file node.exe, so the
 * addon could not load in Electron or in a renamed executable. Instead, this file defines the
 * pointers through which the compiler calls imported functions. If a function is missing from the
 * list, linking fails.
 */
#include <windows.h>

#define IMPORT(name)                                                                               \
    FARPROC __imp_##name;                                                                          \
    __attribute__((constructor)) static void import_##name(void) { __imp_##name = find(#name); }

static FARPROC find(const char *name) {
    FARPROC function = GetProcAddress(GetModuleHandleW(NULL), name);
    return function ? function : GetProcAddress(GetModuleHandleW(L"libnode.dll"), name);
}

IMPORT(napi_add_env_cleanup_hook)
IMPORT(napi_call_threadsafe_function)
IMPORT(napi_create_array)
IMPORT(napi_create_bigint_uint64)
IMPORT(napi_create_int64)
IMPORT(napi_create_promise)
IMPORT(napi_create_string_utf8)
IMPORT(napi_create_threadsafe_function)
IMPORT(napi_define_properties)
IMPORT(napi_get_array_length)
IMPORT(napi_get_boolean)
IMPORT(napi_get_cb_info)
IMPORT(napi_get_element)
IMPORT(napi_get_undefined)
IMPORT(napi_get_value_bigint_uint64)
IMPORT(napi_get_value_int64)
IMPORT(napi_get_value_string_utf8)
IMPORT(napi_ref_threadsafe_function)
IMPORT(napi_resolve_deferred)
IMPORT(napi_set_element)
IMPORT(napi_throw_error)
IMPORT(napi_unref_threadsafe_function)
