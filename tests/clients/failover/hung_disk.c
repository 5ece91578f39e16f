/* Holds up a process's fsyncs while the file HUNG_DISK_FILE exists. */
#define _GNU_SOURCE
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static int when_mended(long call, int fd) {
    const char *flag = getenv("HUNG_DISK_FILE");
    while (flag && access(flag, F_OK) == 0) usleep(50000);
    return syscall(call, fd);
}

int fsync(int fd) { return when_mended(SYS_fsync, fd); }
int fdatasync(int fd) { return when_mended(SYS_fdatasync, fd); }
