# Builds the host programs for sdk/conformance. The plug-ins get no special linker flags.
cmake_minimum_required(VERSION 3.16)
project(seatkeeper_hosts C CXX)

set(CMAKE_CXX_STANDARD 17)
add_compile_options(-Wall -Wextra -Werror)

find_package(Seatkeeper 9999 QUIET)
if(Seatkeeper_FOUND)
  message(FATAL_ERROR "the package claims to be a later version than it is")
endif()
find_package(Seatkeeper 0.0 REQUIRED)

add_executable(loader loader.c)
target_link_libraries(loader pthread ${CMAKE_DL_LIBS})

add_library(plugin MODULE plugin.c)
target_link_libraries(plugin Seatkeeper::static)

# The two C++ plug-ins differ in which functions the compiler inlines.
foreach(level O0 O2)
  add_library(cpp${level} MODULE plugin.cpp)
  target_compile_options(cpp${level} PRIVATE -${level})
  target_link_libraries(cpp${level} Seatkeeper::static)
endforeach()

foreach(source limited.c forking.c handles.c realtime.c signals.c daemon.c ending.c overflow.c options.cpp)
  get_filename_component(name ${source} NAME_WE)
  add_executable(${name} ${source})
  target_link_libraries(${name} Seatkeeper::seatkeeper pthread rt ${CMAKE_DL_LIBS})
endforeach()
