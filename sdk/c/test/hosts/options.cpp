// Checks out the feature argv[1] with the options NAME=VALUE that follow. It prints the license's
// variant and attributes or the reason for a failure, and holds the seat until its input ends.
#include <iostream>
#include <seatkeeper.hpp>

int main(int argc, char **argv) try {
    seatkeeper::options options;
    for (int i = 2; i < argc; i++) {
        const std::string option = argv[i];
        options.emplace_back(option.substr(0, option.find('=')),
                             option.substr(option.find('=') + 1));
    }
    const auto seat = seatkeeper::checkout(argv[1], options);
    std::cout << seat.details().variant << " cores=" << seat.attribute("cores");
    for (const auto &[key, value] : seat.attributes())
        std::cout << " [" << key << "|" << value << "]";
    std::cout << std::endl;
    std::cin.get();
} catch (const seatkeeper::error &e) {
    std::cout << e.reason() << ": " << e.what() << std::endl;
}
