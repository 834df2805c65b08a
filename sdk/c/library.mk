# Builds libseatkeeper for C and C++. sdk/sdk.mk includes this file.

# cross.* is the prefix of each platform's cross compiler.
cross.linux-amd64 := x86_64-linux-gnu-
cross.linux-arm64 := aarch64-linux-gnu-
cross.windows-amd64 := x86_64-w64-mingw32-
cross.$(NATIVE) :=

# By default, build for this machine and for every platform whose cross compiler is installed.
CLIENT_PLATFORMS ?= $(sort $(NATIVE) $(foreach p,linux-amd64 linux-arm64 windows-amd64,$(if $(shell command -v $(cross.$p)gcc),$p)))

suffix.linux := so
suffix.darwin := dylib
suffix.windows := dll
libs.linux := -lpthread -lresolv
libs.darwin := -lresolv -framework CoreFoundation -framework Security
libs.windows := -lpthread
# Go's threads cannot be stopped, so the library is never unloaded. Go's symbols are hidden, so that
# the same process can load another library that is written in Go.
shared.linux := -s -Wl,-soname,libseatkeeper.so,-z,nodelete,-z,defs,-z,now,--exclude-libs,ALL
shared.darwin := -Wl,-install_name,@rpath/libseatkeeper.dylib '-Wl,-exported_symbol,_seatkeeper_*'
shared.windows := -s -static -DSEATKEEPER_DLL -Wl,--out-implib,libseatkeeper.dll.a

os = $(firstword $(subst -, ,$1))
arch = $(lastword $(subst -, ,$1))
compiler = $(if $(cross.$1),$(cross.$1)gcc,$(CC))
library = $(CLIENTS)/$1/lib/libseatkeeper.$(suffix.$(call os,$1))
c_sources = $(addprefix $(CURDIR)/sdk/c/src/,seatkeeper.c $(if $(filter windows-%,$1),windows.c,posix.c))
C_FLAGS = -std=gnu11 -O2 -fPIC -Wall -Wextra -DSEATKEEPER_VERSION='"$(VERSION)"'

.PHONY: sdk-c sdk-c-lint
sdk-c: $(CLIENT_PLATFORMS:%=library-%)

# On Linux, remove the Go runtime's constructor, because the library starts the runtime itself. See c/src/posix.c.
core-%: always
	@cd sdk/c && CGO_ENABLED=1 GOOS=$(call os,$*) GOARCH=$(call arch,$*) $(if $(cross.$*),CC=$(call compiler,$*)) \
	  go build -buildmode=c-archive -buildvcs=false -ldflags=-w -o $(CURDIR)/$(STAGE)/$*/go.a ./core
	@cd $(STAGE)/$* && $(if $(filter linux-%,$*),$(cross.$*)objcopy --remove-section .init_array \
	  --redefine-sym _rt0_$(call arch,$*)_linux_lib=seatkeeper_core_start --globalize-symbol seatkeeper_core_start,cp) go.a core.a

library-%: core-% $(NOTICES)
	@rm -rf $(CLIENTS)/$* && mkdir -p $(CLIENTS)/$*/{include,lib/pkgconfig,lib/cmake/Seatkeeper}
	@cp sdk/{c,cpp}/include/* $(CLIENTS)/$*/include
	@cp sdk/c/{README.md,example.c} sdk/cpp/example.cpp $(NOTICES) $(CLIENTS)/$*
	@cp sdk/c/SeatkeeperConfig.cmake $(CLIENTS)/$*/lib/cmake/Seatkeeper
	@sed 's/@VERSION@/$(CLIENT_VERSION)/; s/@LIBS@/$(libs.$(call os,$*))/' sdk/c/seatkeeper.pc.in > $(CLIENTS)/$*/lib/pkgconfig/seatkeeper.pc
	@cp $(STAGE)/$*/core.a $(CLIENTS)/$*/lib/libseatkeeper.a
	@cd $(CLIENTS)/$*/lib && \
	  $(call compiler,$*) $(C_FLAGS) -shared $(shared.$(call os,$*)) -o $(notdir $(call library,$*)) $(call c_sources,$*) libseatkeeper.a $(libs.$(call os,$*)) && \
	  $(call compiler,$*) $(C_FLAGS) -c $(call c_sources,$*) && $(cross.$*)ar rs libseatkeeper.a *.o && rm *.o
	@echo $(CLIENTS)/$*

sdk-c-lint:
	@clang-format --dry-run --Werror $$(git ls-files -co --exclude-standard 'sdk/*.[ch]' 'sdk/*.[ch]pp')
	@cppcheck --quiet --error-exitcode=1 --enable=warning,performance,portability -D__linux__ -Isdk/{c,cpp}/include sdk/{c,cpp}
	@$(foreach p,$(CLIENT_PLATFORMS),$(call compiler,$p) $(C_FLAGS) -Werror -fsyntax-only $(call c_sources,$p);)
