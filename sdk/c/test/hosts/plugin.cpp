// Like plugin.c, but with the C++ header. The inline functions and templates of one plug-in can
// replace those of another.
#include <seatkeeper.hpp>

#include <optional>

static std::optional<seatkeeper::seat> seat;

extern "C" const char *plugin_start() {
    seat = seatkeeper::checkout("steady");
    return "ok";
}

extern "C" const char *plugin_valid() { return seat->valid() ? "true" : "false"; }

extern "C" const char *plugin_stop() {
    seat.reset();
    return "ok";
}
