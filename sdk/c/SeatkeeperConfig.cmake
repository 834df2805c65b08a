# find_package(Seatkeeper) defines the target Seatkeeper::seatkeeper for C and C++.
if(NOT TARGET Seatkeeper::seatkeeper)
  get_filename_component(_seatkeeper "${CMAKE_CURRENT_LIST_DIR}/../../.." ABSOLUTE)
  add_library(Seatkeeper::seatkeeper SHARED IMPORTED)
  set_target_properties(Seatkeeper::seatkeeper PROPERTIES
    INTERFACE_INCLUDE_DIRECTORIES "${_seatkeeper}/include"
    IMPORTED_LOCATION "${_seatkeeper}/lib/libseatkeeper${CMAKE_SHARED_LIBRARY_SUFFIX}")
  if(WIN32)
    set_target_properties(Seatkeeper::seatkeeper PROPERTIES
      IMPORTED_IMPLIB "${_seatkeeper}/lib/libseatkeeper.dll.a")
  endif()
  unset(_seatkeeper)
endif()
