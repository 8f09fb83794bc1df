/* Preloaded into a node. While the file CRASH_ARMED exists, it counts the syncs, renames, links and deletions of paths
   that contain CRASH_PATH, and kills the process just before number CRASH_CALL. Syncs of paths that contain
   CRASH_SKIPPED_SYNC do nothing. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

static int matches(const char *path, const char *variable) {
    const char *part = getenv(variable);
    return part && *part && strstr(path, part);
}

static void crash_if_due(const char *path) {
    static atomic_int calls;
    if (matches(path, "CRASH_PATH") && access(getenv("CRASH_ARMED"), F_OK) == 0 && ++calls >= atoi(getenv("CRASH_CALL")))
        raise(SIGKILL);
}

static int sync_file(long call, int file) {
    char descriptor[32];
    char path[PATH_MAX] = "";
    snprintf(descriptor, sizeof descriptor, "/proc/self/fd/%d", file);
    if (readlink(descriptor, path, sizeof path - 1) < 0)
        abort();
    crash_if_due(path);
    return matches(path, "CRASH_SKIPPED_SYNC") ? 0 : syscall(call, file);
}

int fsync(int file) { return sync_file(SYS_fsync, file); }

int fdatasync(int file) { return sync_file(SYS_fdatasync, file); }

int rename(const char *from, const char *to) {
    crash_if_due(to);
    return renameat(AT_FDCWD, from, AT_FDCWD, to);
}

int link(const char *from, const char *to) {
    crash_if_due(to);
    return linkat(AT_FDCWD, from, AT_FDCWD, to, 0);
}

int unlink(const char *path) {
    crash_if_due(path);
    return unlinkat(AT_FDCWD, path, 0);
}
