/*
 * Cuts the power of mounted ext4 file systems, all within a moment: what was not flushed is gone, later I/O
 * fails with EIO. Whoever uses them is killed next, then they are mounted again, which replays their journals.
 * It takes what was unsynced, cleanly: no torn sector, no disk that lies about a flush.
 *
 * Run: powercut MOUNTPOINT…
 */
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <sys/ioctl.h>

#define SHUTDOWN _IOR('X', 125, uint32_t) /* EXT4_IOC_SHUTDOWN */
#define MOST 16

int main(int argc, char **argv)
{
    int fds[MOST], n = argc - 1, i;
    uint32_t without_flush = 2;

    if (n < 1 || n > MOST) {
        fprintf(stderr, "usage: powercut MOUNTPOINT...\n");
        return 2;
    }
    for (i = 0; i < n; i++)
        if ((fds[i] = open(argv[i + 1], O_RDONLY | O_DIRECTORY)) < 0) {
            perror(argv[i + 1]);
            return 1;
        }
    for (i = 0; i < n; i++)
        if (ioctl(fds[i], SHUTDOWN, &without_flush) < 0) {
            perror(argv[i + 1]);
            return 1;
        }
    return 0;
}
