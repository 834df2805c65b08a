// Header-only C++17 interface to libseatkeeper, the client library for the Seatkeeper floating
// license server.
//
//     auto seat = seatkeeper::checkout("cad", {{"vendor_key", VENDOR_KEY}, {"reacquire", "true"}});
//     while (seat.wait_valid())
//         work();
//
// seatkeeper.h describes the options, the error reasons, and the handling of signals and fork.
#ifndef SEATKEEPER_HPP
#define SEATKEEPER_HPP

#include <seatkeeper.h>

#include <chrono>
#include <cstdint>
#include <functional>
#include <list>
#include <memory>
#include <sstream>
#include <stdexcept>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#if defined(__GNUC__) && !defined(_WIN32)
#define SEATKEEPER_LOCAL __attribute__((visibility("hidden")))
#else
#define SEATKEEPER_LOCAL
#endif

namespace seatkeeper {

/// The exception that a failed call throws. what() returns a description for users.
class error : public std::runtime_error {
public:
    explicit error(const seatkeeper_error &raw) : std::runtime_error(raw.message), raw_(raw) {}

    /// Returns a stable code for programs, such as "no_seats". seatkeeper.h lists the common ones.
    std::string reason() const { return raw_.reason; }

private:
    seatkeeper_error raw_;
};

/// The state of a seat. The program may use the seat unless it is lost.
enum class seat_state {
    /// The seat has expired, was revoked or was closed.
    lost = SEATKEEPER_LOST,
    /// The last heartbeat succeeded in time.
    active = SEATKEEPER_ACTIVE,
    /// The seat was not renewed in time, but is still valid during its grace period.
    expiring = SEATKEEPER_EXPIRING,
};

/// Session options as name-value pairs, such as {{"application", "cad"}, {"vendor_key", key}}.
/// seatkeeper_open in seatkeeper.h lists the names.
using options = std::vector<std::pair<std::string, std::string>>;

/// The properties of a seat and its license. seatkeeper_detail in seatkeeper.h describes them.
struct seat_details {
    std::string feature, version;
    int count = 0;
    std::uint64_t lease_id = 0, fencing_token = 0;
    bool borrowed = false;
    std::string license_id, customer, vendor, variant, expires;
};

namespace detail {

// A process can have a copy of the library in each plug-in, and each copy has its own handles. The
// dynamic linker may replace one plug-in's inline functions and templates with those of another.
// A session therefore remembers the functions of the copy that opened it.
struct library {
    decltype(&seatkeeper_last_error) last_error = seatkeeper_last_error;
    decltype(&seatkeeper_open) open = seatkeeper_open;
    decltype(&seatkeeper_close) close = seatkeeper_close;
    decltype(&seatkeeper_checkout) checkout = seatkeeper_checkout;
    decltype(&seatkeeper_checkin) checkin = seatkeeper_checkin;
    decltype(&seatkeeper_valid) valid = seatkeeper_valid;
    decltype(&seatkeeper_remaining_ms) remaining_ms = seatkeeper_remaining_ms;
    decltype(&seatkeeper_wait) wait = seatkeeper_wait;
    decltype(&seatkeeper_on_change) on_change = seatkeeper_on_change;
    decltype(&seatkeeper_detail) detail = seatkeeper_detail;
    decltype(&seatkeeper_renew) renew = seatkeeper_renew;
    decltype(&seatkeeper_borrow) borrow = seatkeeper_borrow;
    decltype(&seatkeeper_return) return_borrowed = seatkeeper_return;
    decltype(&seatkeeper_wait_valid) wait_valid = seatkeeper_wait_valid;
    decltype(&seatkeeper_report_activity) report_activity = seatkeeper_report_activity;

    template <class T> T checked(T result) const {
        if (!result)
            throw error(*last_error());
        return result;
    }
};

SEATKEEPER_LOCAL inline const library &own_library() noexcept {
    static constexpr library own{};
    return own;
}

inline const char *c_string(const std::string &text) {
    if (text.find('\0') != std::string::npos)
        throw error(seatkeeper_error{"invalid", "a name or option contains a NUL character"});
    return text.c_str();
}

struct open_session {
    open_session(const library &from, const options &settings) : api(from) {
        std::list<std::string> texts;
        std::vector<const char *> pointers;
        for (const auto &[name, value] : settings)
            pointers.push_back(c_string(texts.emplace_back(name + "=" + value)));
        pointers.push_back(nullptr);
        number = api.checked(api.open(pointers.data(), nullptr));
    }
    open_session(const open_session &) = delete;
    open_session &operator=(const open_session &) = delete;
    ~open_session() { api.close(number, nullptr); }

    seatkeeper_session number = 0;
    const library &api;
};

using shared_session = std::shared_ptr<open_session>;

} // namespace detail

/// A checked-out seat, which the library renews in the background. The destructor releases it. A
/// seat can be moved but not copied, and keeps its session open.
class seat {
public:
    seat(seat &&other) noexcept
        : session_(std::move(other.session_)), listeners_(std::move(other.listeners_)),
          number_(std::exchange(other.number_, 0)) {}
    seat &operator=(seat other) noexcept {
        std::swap(session_, other.session_);
        std::swap(listeners_, other.listeners_);
        std::swap(number_, other.number_);
        return *this;
    }
    ~seat() {
        const detail::library &functions = api();
        session_.reset(); // reset first, because closing a session releases all seats at once
        if (number_)
            functions.checkin(number_, nullptr);
    }

    /// Returns whether the program may use the seat now. It reads the local clock and does not use
    /// the network.
    [[nodiscard]] bool valid() const noexcept { return api().valid(number_); }

    /// Like valid, but waits while the library is trying to get a lost seat again, which requires
    /// the option reacquire. A negative timeout waits indefinitely. To interrupt the wait, close
    /// the seat from another thread.
    [[nodiscard]] bool
    wait_valid(std::chrono::milliseconds timeout = std::chrono::milliseconds(-1)) const noexcept {
        return api().wait_valid(number_, timeout.count(), nullptr);
    }

    /// Returns whether the seat is lost and the library is trying to get it again.
    [[nodiscard]] bool reacquiring() const noexcept {
        seatkeeper_error why{};
        return !api().wait_valid(number_, 0, &why) && std::string_view(why.reason) == "reacquiring";
    }

    /// Calls session::report_activity for the seat's session.
    void report_activity() const noexcept {
        if (session_)
            api().report_activity(session_->number);
    }

    /// Throws an error that explains why the seat is not valid. Does nothing if it is valid.
    void ensure_valid() const { api().checked(valid()); }

    /// Returns the current state of the seat.
    seat_state state() const noexcept { return wait_for_change(seat_state::lost, {}); }

    /// Returns how long the seat stays valid without further contact with the cluster.
    std::chrono::milliseconds remaining() const noexcept {
        return std::chrono::milliseconds(api().remaining_ms(number_));
    }

    /// Waits until the state differs from known, the seat is closed or the timeout has passed, and
    /// returns the current state. A negative timeout waits indefinitely.
    seat_state wait_for_change(seat_state known, std::chrono::milliseconds timeout =
                                                     std::chrono::milliseconds(-1)) const noexcept {
        return static_cast<seat_state>(
            api().wait(number_, static_cast<seatkeeper_state>(known), timeout.count(), nullptr));
    }

    /// Registers a callback that is called with the current state, and then after each change. The
    /// callback runs on one of the library's threads and must not throw. Unlike the other member
    /// functions, on_change must not be called from several threads at once.
    void on_change(std::function<void(seat_state)> callback) {
        listeners_.push_back(std::make_shared<listener::element_type>(std::move(callback)));
        api().checked(api().on_change(number_, notify, &listeners_.back(), nullptr));
    }

    /// Returns the properties of the seat and its license. Throws error if the seat is closed.
    seat_details details() const {
        return {text("feature"),
                text("version"),
                std::stoi(text("count")),
                std::stoull(text("lease_id")),
                std::stoull(text("fencing_token")),
                text("borrowed") == "true",
                text("license_id"),
                text("customer"),
                text("vendor"),
                text("variant"),
                text("expires")};
    }

    /// Returns whether the seat comes from a machine license. Throws error if the seat is closed.
    bool from_machine_license() const { return text("machine_license") == "true"; }

    /// Returns the value of one of the license's attributes, such as a core limit, or "" if there
    /// is no such attribute. The case of key is ignored. Throws error if the seat is closed.
    std::string attribute(const std::string &key) const {
        return text(detail::c_string("attribute." + key));
    }

    /// Returns all attributes of the license as key-value pairs, in the order of the license file.
    /// Throws error if the seat is closed.
    std::vector<std::pair<std::string, std::string>> attributes() const {
        std::vector<std::pair<std::string, std::string>> all;
        std::istringstream lines(text("attributes", SEATKEEPER_ATTRIBUTES_SIZE));
        for (std::string line; std::getline(lines, line);) {
            const auto equals = line.find('=');
            all.emplace_back(line.substr(0, equals),
                             equals == std::string::npos ? "" : line.substr(equals + 1));
        }
        return all;
    }

    /// Renews the seat immediately, or checks it out again if it was lost. Throws error on failure,
    /// for example if an operator revoked the seat.
    void renew() { api().checked(api().renew(number_, nullptr)); }

    /// Borrows the seat, so that this and later runs of the program can use it offline for term.
    /// Throws error on failure, for example if the license does not allow borrowing.
    void borrow(std::chrono::milliseconds term) {
        api().checked(api().borrow(number_, term.count(), nullptr));
    }

    /// Returns a borrowed seat to the cluster early, and closes it. Throws error on failure.
    void return_borrowed() { api().checked(api().return_borrowed(number_, nullptr)); }

    /// Releases the seat now. If the cluster is unreachable, the seat becomes free when its lease
    /// expires. A borrowed seat stays borrowed.
    void close() noexcept {
        if (number_)
            api().checkin(number_, nullptr);
    }

private:
    friend class session;
    using listener = std::shared_ptr<std::function<void(seat_state)>>;

    seat(detail::shared_session owner, seatkeeper_seat number)
        : session_(std::move(owner)), number_(number) {}

    const detail::library &api() const noexcept {
        return session_ ? session_->api : detail::own_library(); // a moved-from seat has no session
    }

    static void notify(seatkeeper_seat, seatkeeper_state now, void *context) noexcept {
        const listener kept =
            *static_cast<listener *>(context); // copied, because the callback may destroy its seat
        (*kept)(static_cast<seat_state>(now));
    }

    std::string text(const char *name, std::size_t size = SEATKEEPER_DETAIL_SIZE) const {
        std::vector<char> buffer(size);
        api().checked(api().detail(number_, name, buffer.data(), size, nullptr));
        return buffer.data();
    }

    detail::shared_session session_;
    std::list<listener> listeners_;
    seatkeeper_seat number_;
};

/// A session holds any number of seats and renews them with one heartbeat. Copies refer to the same
/// session, which is closed when its last copy and its last seat have been destroyed.
class session {
public:
    /// Opens a session without using the network. Throws error if an option is invalid.
    SEATKEEPER_LOCAL explicit session(const options &settings = {})
        : handle_(std::make_shared<detail::open_session>(detail::own_library(), settings)) {}
    session(const session &) = default; // copy only; a move would leave a null handle_
    session &operator=(const session &) = default;

    /// Checks out count seats of a feature. feature is a name such as "cad", optionally with a
    /// minimum version, as in "cad:2026.1". If no seat is free, the call waits in the queue for up
    /// to wait. Throws error if the checkout fails.
    [[nodiscard]] seat checkout(const std::string &feature, int count = 1,
                                std::chrono::milliseconds wait = {}) const {
        const detail::library &api = handle_->api;
        return seat(handle_, api.checked(api.checkout(handle_->number, detail::c_string(feature),
                                                      count, wait.count(), nullptr)));
    }

    /// Reports that the user is active. You can call it for every input event. After the first
    /// report, a policy's idle timeout can reclaim the session's seats when the reports stop.
    void report_activity() const noexcept { handle_->api.report_activity(handle_->number); }

    /// Releases all seats now, and cancels checkouts that are waiting in other threads.
    void close() noexcept { handle_->api.close(handle_->number, nullptr); }

private:
    detail::shared_session handle_;
};

/// Checks out one seat of a feature in a new session, which is closed when the seat is destroyed.
/// Throws error if the checkout fails. To hold several features or to wait for a seat, use session.
[[nodiscard]] SEATKEEPER_LOCAL inline seat checkout(const std::string &feature,
                                                    const options &settings = {}) {
    return session(settings).checkout(feature);
}

/// Returns this machine's code, for which you sign a machine license. vendor is the vendor name in
/// your public key. Throws error if the operating system has no machine ID.
SEATKEEPER_LOCAL inline std::string machine_code(const std::string &vendor) {
    char code[SEATKEEPER_DETAIL_SIZE];
    seatkeeper_error why{};
    if (!seatkeeper_machine_code(detail::c_string(vendor), code, sizeof code, &why))
        throw error(why);
    return code;
}

/// Returns the library's version, which matches the server release that it was built with.
SEATKEEPER_LOCAL inline std::string version() { return seatkeeper_version(); }

} // namespace seatkeeper

#undef SEATKEEPER_LOCAL

#endif
