// Preloaded into a node, this makes each sync take 300 ms while the file that SLOW_WHILE names exists.
#define _GNU_SOURCE
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static long slowly(long call, int file) {
    if (access(getenv("SLOW_WHILE"), F_OK) == 0) usleep(300000);
    return syscall(call, file);
}

int fdatasync(int file) { return slowly(SYS_fdatasync, file); }
int fsync(int file) { return slowly(SYS_fsync, file); }
