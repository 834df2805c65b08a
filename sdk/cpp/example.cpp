#include <iostream>
#include <seatkeeper.hpp>

constexpr auto key = "YOUR_PUBLIC_KEY"; // from "seatkeeper license keygen"

int main() {
    try {
        auto seat = seatkeeper::checkout("cad", {{"vendor_key", key}, {"reacquire", "true"}});
        for (int step = 0; step < 3 && seat.wait_valid(); step++)
            std::cout << "working\n";
    } catch (const seatkeeper::error &error) {
        std::cerr << "no license: " << error.what() << '\n';
        return 1;
    }
}
