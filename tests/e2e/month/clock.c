// An LD_PRELOAD library that adds an offset to the realtime clock. The offset is a 64-bit number of seconds in the file that
// CLOCK_OFFSET_FILE names. All processes map that file, so they see a change at the same moment.
//
// libfaketime deadlocks with jemalloc: jemalloc reads the clock while it initializes, and libfaketime then allocates memory.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

// A condition variable does not reveal its clock, but no monotonic deadline is this large.
#define MIN_REALTIME_SECONDS 1000000000

static const volatile int64_t *offset;
static int (*real_clock_gettime)(clockid_t, struct timespec *);
static int (*real_cond_timedwait)(pthread_cond_t *, pthread_mutex_t *, const struct timespec *);

__attribute__((constructor)) static void initialize(void) {
    const char *path = getenv("CLOCK_OFFSET_FILE");
    int file = path ? open(path, O_RDONLY) : -1;
    offset = mmap(NULL, sizeof *offset, PROT_READ, MAP_SHARED, file, 0);
    if (offset == MAP_FAILED) {
        abort();
    }
    close(file);
    real_clock_gettime = dlsym(RTLD_NEXT, "clock_gettime");
    real_cond_timedwait = dlsym(RTLD_NEXT, "pthread_cond_timedwait");
}

int clock_gettime(clockid_t clock, struct timespec *now) {
    // jemalloc calls this before the constructor has run.
    if (!real_clock_gettime) {
        return syscall(SYS_clock_gettime, clock, now);
    }
    int status = real_clock_gettime(clock, now);
    if (status == 0 && (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE)) {
        now->tv_sec += *offset;
    }
    return status;
}

int gettimeofday(struct timeval *result, void *zone) {
    (void)zone;
    struct timespec now;
    int status = clock_gettime(CLOCK_REALTIME, &now);
    TIMESPEC_TO_TIMEVAL(result, &now);
    return status;
}

time_t time(time_t *result) {
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    if (result) {
        *result = now.tv_sec;
    }
    return now.tv_sec;
}

// RocksDB and jemalloc compute deadlines from the shifted clock, but the kernel compares them with the real one.
int pthread_cond_timedwait(pthread_cond_t *condition, pthread_mutex_t *mutex, const struct timespec *deadline) {
    struct timespec real_deadline = *deadline;
    if (real_deadline.tv_sec >= MIN_REALTIME_SECONDS) {
        real_deadline.tv_sec -= *offset;
    }
    return real_cond_timedwait(condition, mutex, &real_deadline);
}
