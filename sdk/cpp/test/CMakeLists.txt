cmake_minimum_required(VERSION 3.16)
project(seatkeeper_test CXX)

set(CMAKE_CXX_STANDARD 17)
set(CMAKE_NO_SYSTEM_FROM_IMPORTED ON) # report warnings in the SDK's headers too
add_compile_options(-Wall -Wextra -Wpedantic -Wshadow -Wconversion -Werror)

find_package(Seatkeeper REQUIRED)
link_libraries(Seatkeeper::seatkeeper)
add_executable(example ${CMAKE_BINARY_DIR}/example.cpp) # a copy with the vendor's key
add_executable(driver driver.cpp)
