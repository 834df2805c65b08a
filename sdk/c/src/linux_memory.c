/*
 * The Go runtime aborts the process if it cannot map memory. If the process has a limit on memory,
 * the library therefore maps what the runtime needs before it starts, and unmaps a piece whenever
 * the runtime asks for one. Testing the limit would not be enough, because the program and malloc's
 * per-thread arenas can use up the rest at any time.
 */
#include "posix.h"

#include <errno.h>
#include <pthread.h>
#include <sys/mman.h>
#include <sys/resource.h>

enum { MIB = 1 << 20 };

/* An untouched mapping, which counts toward a limit but uses no physical memory. */
typedef struct {
    int protection;
    size_t full_size;
    char *start;
    size_t size;
} reserve;

/*
 * The runtime reserves 1,161 MiB of address space when it starts, and 64 MiB more if its heap
 * crosses a boundary. It makes about 45 MiB writable, and the rest of data lets its heap grow.
 */
static reserve address_space = {.protection = PROT_NONE, .full_size = 1240 * MIB};
static reserve data = {.protection = PROT_READ | PROT_WRITE, .full_size = 96 * MIB};
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;

static bool is_limited(int resource) {
    struct rlimit limit;
    return getrlimit(resource, &limit) == 0 && limit.rlim_cur != RLIM_INFINITY;
}

static bool fill(reserve *r) {
    r->start =
        mmap(NULL, r->full_size, r->protection, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    r->size = r->start == MAP_FAILED ? 0 : r->full_size;
    return r->size > 0;
}

/* Unmaps up to size bytes. Returns false if the reserve was empty. */
static bool spend(reserve *r, size_t size) {
    const size_t largest_page = 64 << 10;
    size = (size + largest_page - 1) / largest_page * largest_page;
    if (size > r->size)
        size = r->size;
    r->size -= size;
    return size > 0 && munmap(r->start + r->size, size) == 0;
}

bool seatkeeper_reserve_memory(void) {
    if (is_limited(RLIMIT_AS) && !fill(&address_space))
        return false;
    if ((is_limited(RLIMIT_AS) || is_limited(RLIMIT_DATA)) && !fill(&data)) {
        spend(&address_space, address_space.size);
        return false;
    }
    return true;
}

/* library.mk makes the Go runtime call this function instead of mmap. */
void *seatkeeper_go_mmap(void *address, size_t size, int protection, int flags, int fd,
                         off_t offset) {
    reserve *own = protection == PROT_NONE ? &address_space : &data;
    reserve *other = protection == PROT_NONE ? &data : &address_space;
    pthread_mutex_lock(&lock);
    spend(own, size);
    void *memory;
    do /* another thread may take the space first */
        memory = mmap(address, size, protection, flags, fd, offset);
    while (memory == MAP_FAILED && errno == ENOMEM && (spend(own, size) || spend(other, size)));
    pthread_mutex_unlock(&lock);
    return memory;
}
