// Header-only C++17 interface to libseatkeeper, the client library for the Seatkeeper floating
// license server.
//
//     auto seat = seatkeeper::checkout("cad");
//     while (seat.valid())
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
#include <utility>
#include <vector>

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

template <class T> T checked(T result) {
    if (!result)
        throw error(*seatkeeper_last_error());
    return result;
}

inline const char *c_string(const std::string &text) {
    if (text.find('\0') != std::string::npos)
        throw error(seatkeeper_error{"invalid", "a name or option contains a NUL character"});
    return text.c_str();
}

template <bool (*Close)(std::uint64_t, seatkeeper_error *)> class handle {
public:
    explicit handle(std::uint64_t number = 0) noexcept : number_(number) {}
    handle(handle &&other) noexcept : number_(std::exchange(other.number_, 0)) {}
    handle &operator=(handle &&other) noexcept {
        std::swap(number_, other.number_);
        return *this;
    }
    ~handle() { close(); }

    void close() const noexcept {
        if (number_)
            Close(number_, nullptr);
    }
    std::uint64_t get() const noexcept { return number_; }

private:
    std::uint64_t number_;
};

using shared_session = std::shared_ptr<handle<seatkeeper_close>>;

} // namespace detail

/// A checked-out seat, which the library renews in the background. The destructor releases it. A
/// seat can be moved but not copied, and keeps its session open.
class seat {
public:
    seat(seat &&) noexcept = default;
    seat &operator=(seat other) noexcept {
        std::swap(session_, other.session_);
        std::swap(listeners_, other.listeners_);
        std::swap(handle_, other.handle_);
        return *this;
    }
    ~seat() {
        session_.reset(); // reset first, because closing a session releases all seats at once
    }

    /// Returns whether the program may use the seat now. It reads the local clock and does not use
    /// the network.
    [[nodiscard]] bool valid() const noexcept { return seatkeeper_valid(handle_.get()); }

    /// Throws an error that explains why the seat is not valid. Does nothing if it is valid.
    void ensure_valid() const { detail::checked(valid()); }

    /// Returns the current state of the seat.
    seat_state state() const noexcept { return wait_for_change(seat_state::lost, {}); }

    /// Returns how long the seat stays valid without further contact with the cluster.
    std::chrono::milliseconds remaining() const noexcept {
        return std::chrono::milliseconds(seatkeeper_remaining_ms(handle_.get()));
    }

    /// Waits until the state differs from known, the seat is closed or the timeout has passed, and
    /// returns the current state. A negative timeout waits indefinitely.
    seat_state wait_for_change(seat_state known, std::chrono::milliseconds timeout =
                                                     std::chrono::milliseconds(-1)) const noexcept {
        return static_cast<seat_state>(seatkeeper_wait(
            handle_.get(), static_cast<seatkeeper_state>(known), timeout.count(), nullptr));
    }

    /// Registers a callback that is called with the current state, and then after each change. The
    /// callback runs on one of the library's threads and must not throw. Unlike the other member
    /// functions, on_change must not be called from several threads at once.
    void on_change(std::function<void(seat_state)> callback) {
        listeners_.push_back(std::make_shared<listener::element_type>(std::move(callback)));
        detail::checked(seatkeeper_on_change(handle_.get(), notify, &listeners_.back(), nullptr));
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
    void renew() { detail::checked(seatkeeper_renew(handle_.get(), nullptr)); }

    /// Borrows the seat, so that this and later runs of the program can use it offline for term.
    /// Throws error on failure, for example if the license does not allow borrowing.
    void borrow(std::chrono::milliseconds term) {
        detail::checked(seatkeeper_borrow(handle_.get(), term.count(), nullptr));
    }

    /// Returns a borrowed seat to the cluster early, and closes it. Throws error on failure.
    void return_borrowed() { detail::checked(seatkeeper_return(handle_.get(), nullptr)); }

    /// Releases the seat now. If the cluster is unreachable, the seat becomes free when its lease
    /// expires. A borrowed seat stays borrowed.
    void close() noexcept { handle_.close(); }

private:
    friend class session;
    using listener = std::shared_ptr<std::function<void(seat_state)>>;

    seat(detail::shared_session owner, seatkeeper_seat number)
        : session_(std::move(owner)), handle_(number) {}

    static void notify(seatkeeper_seat, seatkeeper_state now, void *context) noexcept {
        const listener kept =
            *static_cast<listener *>(context); // copied, because the callback may destroy its seat
        (*kept)(static_cast<seat_state>(now));
    }

    std::string text(const char *name, std::size_t size = SEATKEEPER_DETAIL_SIZE) const {
        std::vector<char> buffer(size);
        detail::checked(seatkeeper_detail(handle_.get(), name, buffer.data(), size, nullptr));
        return buffer.data();
    }

    detail::shared_session session_;
    std::list<listener> listeners_;
    detail::handle<seatkeeper_checkin> handle_; // declared last, so destroyed before listeners_
};

/// A session holds any number of seats and renews them with one heartbeat. Copies refer to the same
/// session, which is closed when its last copy and its last seat have been destroyed.
class session {
public:
    /// Opens a session without using the network. Throws error if an option is invalid.
    explicit session(const options &settings = {})
        : handle_(std::make_shared<detail::handle<seatkeeper_close>>(open(settings))) {}
    session(const session &) = default; // copy only; a move would leave a null handle_
    session &operator=(const session &) = default;

    /// Checks out count seats of a feature. feature is a name such as "cad", optionally with a
    /// minimum version, as in "cad:2026.1". If no seat is free, the call waits in the queue for up
    /// to wait. Throws error if the checkout fails.
    [[nodiscard]] seat checkout(const std::string &feature, int count = 1,
                                std::chrono::milliseconds wait = {}) const {
        return seat(handle_,
                    detail::checked(seatkeeper_checkout(handle_->get(), detail::c_string(feature),
                                                        count, wait.count(), nullptr)));
    }

    /// Releases all seats now, and cancels checkouts that are waiting in other threads.
    void close() noexcept { handle_->close(); }

private:
    static seatkeeper_session open(const options &settings) {
        std::list<std::string> texts;
        std::vector<const char *> pointers;
        for (const auto &[name, value] : settings)
            pointers.push_back(detail::c_string(texts.emplace_back(name + "=" + value)));
        pointers.push_back(nullptr);
        return detail::checked(seatkeeper_open(pointers.data(), nullptr));
    }

    detail::shared_session handle_;
};

/// Checks out one seat of a feature in a new session, which is closed when the seat is destroyed.
/// Throws error if the checkout fails. To hold several features or to wait for a seat, use session.
[[nodiscard]] inline seat checkout(const std::string &feature, const options &settings = {}) {
    return session(settings).checkout(feature);
}

/// Returns the library's version, which matches the server release that it was built with.
inline std::string version() { return seatkeeper_version(); }

} // namespace seatkeeper

#endif
