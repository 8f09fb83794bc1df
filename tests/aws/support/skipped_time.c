// Loaded before libc, it sets all clocks of a process ahead by the 64-bit number of seconds in SKIPPED_TIME_FILE.
// The kernel knows nothing of that, so absolute deadlines are set back before they reach it.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <linux/futex.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

// Declares `original`, which is libc's function. Other libraries can call before a constructor of this one has run.
#define FIND_ORIGINAL(name)                    \
    static __typeof__(name) *_Atomic original; \
    if (!original) original = dlsym(RTLD_NEXT, #name)

static time_t skipped_seconds(void) {
    static const _Atomic int64_t *_Atomic seconds;
    if (!seconds) {
        int file = open(getenv("SKIPPED_TIME_FILE"), O_RDONLY | O_CLOEXEC);
        void *mapped = mmap(NULL, sizeof *seconds, PROT_READ, MAP_SHARED, file, 0);
        if (mapped == MAP_FAILED) abort();
        close(file);
        seconds = mapped;
    }
    return *seconds;
}

static struct timespec for_kernel(struct timespec deadline) {
    deadline.tv_sec -= skipped_seconds();
    // The kernel rejects a time before its boot.
    return deadline.tv_sec < 0 ? (struct timespec){0} : deadline;
}

int clock_gettime(clockid_t clock, struct timespec *now) {
    FIND_ORIGINAL(clock_gettime);
    int result = original(clock, now);
    int counts_cpu_time = clock < 0 || clock == CLOCK_PROCESS_CPUTIME_ID || clock == CLOCK_THREAD_CPUTIME_ID;
    if (result == 0 && !counts_cpu_time) now->tv_sec += skipped_seconds();
    return result;
}

int gettimeofday(struct timeval *now, void *zone) {
    FIND_ORIGINAL(gettimeofday);
    int result = original(now, zone);
    now->tv_sec += skipped_seconds();
    return result;
}

time_t time(time_t *copy) {
    FIND_ORIGINAL(time);
    time_t now = original(NULL) + skipped_seconds();
    if (copy) *copy = now;
    return now;
}

int clock_nanosleep(clockid_t clock, int flags, const struct timespec *time, struct timespec *left) {
    FIND_ORIGINAL(clock_nanosleep);
    struct timespec own = flags & TIMER_ABSTIME ? for_kernel(*time) : *time;
    return original(clock, flags, &own, left);
}

int pthread_cond_clockwait(pthread_cond_t *condition, pthread_mutex_t *mutex, clockid_t clock,
                           const struct timespec *deadline) {
    FIND_ORIGINAL(pthread_cond_clockwait);
    struct timespec own = for_kernel(*deadline);
    return original(condition, mutex, clock, &own);
}

// RocksDB's conditions have the default clock. For this name, dlsym can return a version with another layout.
int pthread_cond_timedwait(pthread_cond_t *condition, pthread_mutex_t *mutex, const struct timespec *deadline) {
    return pthread_cond_clockwait(condition, mutex, CLOCK_REALTIME, deadline);
}

// Rust's standard library waits on a futex directly.
long syscall(long number, ...) {
    FIND_ORIGINAL(syscall);
    long arguments[6];
    va_list list;
    va_start(list, number);
    for (int nth = 0; nth < 6; nth++) arguments[nth] = va_arg(list, long);
    va_end(list);

    struct timespec deadline;
    if (number == SYS_futex && ((int)arguments[1] & FUTEX_CMD_MASK) == FUTEX_WAIT_BITSET && arguments[3]) {
        deadline = for_kernel(*(const struct timespec *)arguments[3]);
        arguments[3] = (long)&deadline;
    }
    return original(number, arguments[0], arguments[1], arguments[2], arguments[3], arguments[4], arguments[5]);
}
