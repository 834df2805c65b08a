// Floating licence seats for C++17. seatkeeper.h describes options, reasons, signals and fork.
#ifndef SEATKEEPER_HPP
#define SEATKEEPER_HPP

#include <seatkeeper.h>

#include <chrono>
#include <cstdint>
#include <functional>
#include <list>
#include <memory>
#include <stdexcept>
#include <string>
#include <utility>
#include <vector>

namespace seatkeeper {

/// Thrown by every call that fails. what() is a sentence for people.
class error : public std::runtime_error {
public:
    explicit error(const seatkeeper_error &raw) : std::runtime_error(raw.message), raw_(raw) {}

    /// A word that never changes, such as "no_seats".
    std::string reason() const { return raw_.reason; }

private:
    seatkeeper_error raw_;
};

enum class seat_state {
    lost = SEATKEEPER_LOST,
    active = SEATKEEPER_ACTIVE,
    expiring = SEATKEEPER_EXPIRING,
};

/// Names and values as for seatkeeper_open: {{"application", "cad"}, {"vendor_key", key}}.
using options = std::vector<std::pair<std::string, std::string>>;

/// What was granted, and by which licence: see seatkeeper_detail.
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

/// A granted seat, given back by its destructor. It keeps its session open.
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
        session_.reset(); // first: if this closes the session, one request gives back all
    }

    /// Whether the program may go on. Reads the clock, not the network.
    [[nodiscard]] bool valid() const noexcept { return seatkeeper_valid(handle_.get()); }

    /// Throws why the seat is not valid.
    void ensure_valid() const { detail::checked(valid()); }

    seat_state state() const noexcept { return wait_for_change(seat_state::lost, {}); }

    /// How long the seat stays valid if nothing more is heard from the cluster.
    std::chrono::milliseconds remaining() const noexcept {
        return std::chrono::milliseconds(seatkeeper_remaining_ms(handle_.get()));
    }

    /// Returns the state once it differs from known, the seat is closed or the time is over.
    seat_state wait_for_change(seat_state known, std::chrono::milliseconds timeout =
                                                     std::chrono::milliseconds(-1)) const noexcept {
        return static_cast<seat_state>(seatkeeper_wait(
            handle_.get(), static_cast<seatkeeper_state>(known), timeout.count(), nullptr));
    }

    /// Calls back with the present state and each new one, on a thread of the library. The
    /// callback must not throw. Unlike the other members, this is for one thread at a time.
    void on_change(std::function<void(seat_state)> callback) {
        listeners_.push_back(std::make_shared<listener::element_type>(std::move(callback)));
        detail::checked(seatkeeper_on_change(handle_.get(), notify, &listeners_.back(), nullptr));
    }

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

    /// Renews the seat now, or takes a lost one again.
    void renew() { detail::checked(seatkeeper_renew(handle_.get(), nullptr)); }

    /// Makes the seat usable without network, in this run and later ones.
    void borrow(std::chrono::milliseconds term) {
        detail::checked(seatkeeper_borrow(handle_.get(), term.count(), nullptr));
    }

    /// Gives a borrowed seat back before its end, and closes it.
    void return_borrowed() { detail::checked(seatkeeper_return(handle_.get(), nullptr)); }

    /// Gives the seat back now. If the cluster is away, it comes back by expiry.
    void close() noexcept { handle_.close(); }

private:
    friend class session;
    using listener = std::shared_ptr<std::function<void(seat_state)>>;

    seat(detail::shared_session owner, seatkeeper_seat number)
        : session_(std::move(owner)), handle_(number) {}

    static void notify(seatkeeper_seat, seatkeeper_state now, void *context) noexcept {
        const listener kept =
            *static_cast<listener *>(context); // the callback may destroy its seat
        (*kept)(static_cast<seat_state>(now));
    }

    std::string text(const char *name) const {
        char buffer[SEATKEEPER_DETAIL_SIZE];
        detail::checked(seatkeeper_detail(handle_.get(), name, buffer, sizeof buffer, nullptr));
        return buffer;
    }

    detail::shared_session session_;
    std::list<listener> listeners_;
    detail::handle<seatkeeper_checkin> handle_; // last, so that it ends before the listeners
};

/// Several seats with one heartbeat. It ends with its last copy and its last seat.
class session {
public:
    explicit session(const options &settings = {})
        : handle_(std::make_shared<detail::handle<seatkeeper_close>>(open(settings))) {}
    session(const session &) = default; // in place of a move, which would leave no handle
    session &operator=(const session &) = default;

    /// Takes seats of "feature" or "feature:least version", and queues for up to wait.
    [[nodiscard]] seat checkout(const std::string &feature, int count = 1,
                                std::chrono::milliseconds wait = {}) const {
        return seat(handle_,
                    detail::checked(seatkeeper_checkout(handle_->get(), detail::c_string(feature),
                                                        count, wait.count(), nullptr)));
    }

    /// Gives back all seats now, and ends the checkouts that wait in other threads.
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

/// The whole licence check: one seat, in a session of its own.
[[nodiscard]] inline seat checkout(const std::string &feature, const options &settings = {}) {
    return session(settings).checkout(feature);
}

inline std::string version() { return seatkeeper_version(); }

} // namespace seatkeeper

#endif
