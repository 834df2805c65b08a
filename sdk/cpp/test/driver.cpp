// Conformance test driver. ../../conformance/doc_test.go describes its commands.
#include <atomic>
#include <future>
#include <iostream>
#include <map>
#include <seatkeeper.hpp>

using namespace std::chrono_literals;

static std::map<std::string, seatkeeper::seat> seats;
static std::string key;
static std::atomic<bool> heard_loss;

static seatkeeper::seat keep(const std::string &feature) {
    auto seat = seatkeeper::checkout(
        feature,
        {{"vendor_key", key}, {"reacquire", "true"}, {"connection_file", "connection.txt"}});
    seat.on_change([](auto state) { heard_loss = state == seatkeeper::seat_state::lost; });
    return seat;
}

static seatkeeper::seat licensed(const std::string &feature) {
    return seatkeeper::checkout(feature, {{"vendor_key", key}, {"license_path", "licénses 李"}});
}

static bool resume(const seatkeeper::seat &seat) {
    seat.report_activity();
    return seat.wait_valid();
}

static void await_loss(seatkeeper::seat &seat) {
    auto lost = std::make_shared<std::promise<void>>();
    seat.on_change([lost, reported = false](seatkeeper::seat_state state) mutable {
        if (state == seatkeeper::seat_state::lost && !std::exchange(reported, true))
            lost->set_value();
    });
    lost->get_future().wait();
}

static std::string cancel(const std::string &feature) {
    seatkeeper::session other;
    auto waiting = std::async(std::launch::async, [&] { return other.checkout(feature, 1, 1h); });
    std::string line;
    std::cin >> line;
    other.close();
    try {
        return waiting.get().details().feature;
    } catch (const seatkeeper::error &error) {
        return error.reason() == "closed" ? "ok" : error.what();
    }
}

static std::string show(const seatkeeper::seat &seat) {
    seat.ensure_valid();
    auto d = seat.details();
    return std::to_string(d.lease_id) + " " + std::to_string(d.fencing_token) +
           (d.borrowed ? " true " : " false ") + d.customer + " " + d.expires.substr(0, 4);
}

static std::string terms(const seatkeeper::seat &seat) {
    auto d = seat.details();
    auto cores = seat.attribute("Cores");
    return d.vendor + "/" + d.variant + "/" + d.expires.substr(0, 4) + "/" +
           (cores.empty() ? "none" : cores);
}

static seatkeeper::session tuned() {
    return seatkeeper::session({{"vendor_key", key},
                                {"booking_optional", "true"},
                                {"mark_file", "marks"},
                                {"check_interval_ms", "3600000"},
                                {"attempt_timeout_ms", "1500"},
                                {"retry_count", "5"},
                                {"retry_interval_ms", "2000"}});
}

static std::string run(const seatkeeper::session &session, const std::string &command,
                       const std::string &feature) {
    if (command == "take" || command == "queue")
        seats.insert_or_assign(feature, session.checkout(feature, 1, command == "take" ? 0h : 1h));
    else if (command == "tuned")
        seats.insert_or_assign(feature, tuned().checkout(feature));
    else if (command == "keep")
        seats.insert_or_assign(feature, keep(feature));
    else if (command == "licensed")
        seats.insert_or_assign(feature, licensed(feature));
    else if (command == "code")
        return seatkeeper::machine_code(feature);
    else if (command == "machine")
        return seats.at(feature).from_machine_license() ? "true" : "false";
    else if (command == "await")
        return seats.at(feature).wait_valid() ? "true" : "false";
    else if (command == "active")
        return resume(seats.at(feature)) ? "true" : "false";
    else if (command == "reacquiring")
        return seats.at(feature).reacquiring() ? "true" : "false";
    else if (command == "heard")
        return heard_loss ? "lost" : "valid";
    else if (command == "terms")
        return terms(seats.at(feature));
    else if (command == "renew")
        seats.at(feature).renew();
    else if (command == "borrow")
        seats.at(feature).borrow(1h);
    else if (command == "return")
        seats.at(feature).return_borrowed();
    else if (command == "checkin")
        seatkeeper::seat dropped = std::move(seats.at(feature));
    else if (command == "lose")
        await_loss(seats.at(feature));
    else if (command == "valid")
        return seats.at(feature).valid() ? "true" : "false";
    else if (command == "remaining")
        return std::to_string(seats.at(feature).remaining().count());
    else if (command == "cancel")
        return cancel(feature);
    else
        return command == "show" ? show(seats.at(feature)) : "unknown command";
    return "ok";
}

int main(int, char **argv) {
    key = argv[1];
    seatkeeper::session session({{"application", "sdktest"},
                                 {"user", "Zoë 李"},
                                 {"vendor_key", argv[1]},
                                 {"proxy", argv[2]},
                                 {"variant", argv[3]},
                                 {"vendor_defined", argv[4]},
                                 {"display", argv[5]}});
    for (std::string command, feature; std::cin >> command >> feature;) {
        try {
            std::cout << run(session, command, feature) << std::endl;
        } catch (const seatkeeper::error &error) {
            std::cout << error.reason() << ": " << error.what() << std::endl;
        }
    }
}
