/*
 * Gives servers on one machine the delays of a network and of disks. Needs Linux 5.19, and no privileges.
 *
 *   relay serve LINK_US SYNC_US INBOX_FD LISTENER_FD:PORT...
 *       Forwards the connections of each listener to that port of 127.0.0.1, and holds all bytes for LINK_US in each
 *       direction. For each byte on stdin, it prints the number of syncs so far. It ends when stdin is closed.
 *   relay run INBOX_PATH COMMAND...
 *       Runs the command. Its calls of fsync and fdatasync go to the relay that has this Unix datagram socket, and
 *       succeed after SYNC_US. They never reach the disk, whose own time would add to the delay.
 *
 * Syncs are intercepted with seccomp, because Go makes its system calls itself, where LD_PRELOAD does not see them.
 */
#define _GNU_SOURCE
#include <err.h>
#include <errno.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sched.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>

enum { MAX_FDS = 1024, MAX_HELD_BYTES = 4 << 20, SECOND = 1000000000 };

/* Bytes or a sync that wait for their time. No bytes stand for the end of a stream. */
struct held {
    struct held *next;
    int64_t due;
    uint64_t sync_id;
    size_t size, sent;
    char bytes[];
};

/* The state of each file descriptor. Its queue has what was read from it, in the order of the due times. */
static struct source {
    enum { UNUSED, CONTROL, INBOX, LISTENER, STREAM, SYNCS } kind;
    int target; /* the port of a listener, or the other socket of a stream */
    bool has_ended, is_full;
    uint32_t watched; /* the events that epoll waits for */
    size_t held_bytes;
    struct held *first, *last;
} sources[MAX_FDS];

static int epoll, fd_limit;
static int64_t link_ns, sync_ns;
static unsigned long syncs;

static int64_t now(void)
{
    struct timespec time;

    clock_gettime(CLOCK_MONOTONIC, &time);
    return (int64_t)time.tv_sec * SECOND + time.tv_nsec;
}

static void add(int fd, int kind, int target)
{
    if (fd < 0 || fd >= MAX_FDS)
        errx(1, "file descriptor %d is out of range", fd);
    sources[fd] = (struct source){ .kind = kind, .target = target };
    if (fd >= fd_limit)
        fd_limit = fd + 1;
}

static struct held *hold(struct source *source, int64_t delay, size_t size)
{
    struct held *held = malloc(sizeof *held + size);

    if (!held)
        err(1, "malloc");
    *held = (struct held){ .due = now() + delay, .size = size };
    *(source->first ? &source->last->next : &source->first) = held;
    source->last = held;
    source->held_bytes += size;
    return held;
}

static void drop_first(struct source *source)
{
    struct held *held = source->first;

    source->first = held->next;
    source->held_bytes -= held->size;
    free(held);
}

static void watch(int fd, uint32_t events)
{
    struct epoll_event event = { .events = events, .data.fd = fd };
    int change = !events ? EPOLL_CTL_DEL : sources[fd].watched ? EPOLL_CTL_MOD : EPOLL_CTL_ADD;

    if (events != sources[fd].watched && epoll_ctl(epoll, change, fd, &event) < 0)
        err(1, "cannot watch file descriptor %d", fd);
    sources[fd].watched = events;
}

static void forget(int fd)
{
    watch(fd, 0);
    while (sources[fd].first)
        drop_first(&sources[fd]);
    sources[fd].kind = UNUSED;
    close(fd);
}

static void accept_stream(int listener)
{
    struct sockaddr_in address = { .sin_family = AF_INET, .sin_port = htons(sources[listener].target),
                                   .sin_addr.s_addr = htonl(INADDR_LOOPBACK) };
    int near = accept(listener, NULL, NULL), far = socket(AF_INET, SOCK_STREAM, 0), on = 1;

    if (near < 0 || far < 0)
        err(1, "cannot accept a connection");
    if (connect(far, (struct sockaddr *)&address, sizeof address) < 0) { /* That server has not started yet. */
        close(near);
        close(far);
        return;
    }
    setsockopt(near, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    setsockopt(far, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    add(near, STREAM, far);
    add(far, STREAM, near);
}

static void read_stream(int fd)
{
    static char buffer[256 << 10];
    ssize_t size = recv(fd, buffer, sizeof buffer, MSG_DONTWAIT);

    if (size < 0 && errno == EAGAIN)
        return;
    if (size <= 0) {
        sources[fd].has_ended = true;
        size = 0;
    }
    memcpy(hold(&sources[fd], link_ns, size)->bytes, buffer, size);
}

/* Neither server uses half-closed connections, so the end of one direction closes both. */
static void write_due_bytes(int fd)
{
    struct source *source = &sources[fd], *target = &sources[source->target];

    while (source->first && source->first->due <= now() && !target->is_full) {
        struct held *held = source->first;
        ssize_t sent = send(source->target, held->bytes + held->sent, held->size - held->sent,
                            MSG_DONTWAIT | MSG_NOSIGNAL);

        if (held->size == 0 || (sent < 0 && errno != EAGAIN)) {
            forget(source->target);
            forget(fd);
        } else if (sent < 0) {
            target->is_full = true;
        } else if ((held->sent += sent) == held->size) {
            drop_first(source);
        }
    }
}

static void read_sync(int fd, uint32_t events)
{
    struct seccomp_notif call = { 0 };

    if (!(events & EPOLLIN)) /* The program has ended. */
        forget(fd);
    else if (ioctl(fd, SECCOMP_IOCTL_NOTIF_RECV, &call) == 0)
        hold(&sources[fd], sync_ns, 0)->sync_id = call.id;
    else if (errno != ENOENT) /* A signal has interrupted the call, and the program repeats it. */
        err(1, "cannot receive a sync");
}

static void finish_due_syncs(int fd)
{
    for (struct source *source = &sources[fd]; source->first && source->first->due <= now(); drop_first(source)) {
        struct seccomp_notif_resp success = { .id = source->first->sync_id };

        if (ioctl(fd, SECCOMP_IOCTL_NOTIF_SEND, &success) == 0)
            syncs++;
        else if (errno != ENOENT)
            err(1, "cannot finish a sync");
    }
}

/* A datagram that carries one file descriptor. */
union envelope {
    struct cmsghdr header;
    char space[CMSG_SPACE(sizeof(int))];
};

static void accept_program(int inbox)
{
    union envelope envelope;
    struct msghdr message = { .msg_control = &envelope, .msg_controllen = sizeof envelope };
    int fd;

    if (recvmsg(inbox, &message, 0) < 0 || !CMSG_FIRSTHDR(&message))
        errx(1, "a program has sent no file descriptor");
    memcpy(&fd, CMSG_DATA(&envelope.header), sizeof fd);
    add(fd, SYNCS, 0);
}

static void report(void)
{
    char request;

    if (read(STDIN_FILENO, &request, 1) != 1)
        exit(0);
    dprintf(STDOUT_FILENO, "%lu\n", syncs);
}

/* Waits until a descriptor is ready or something is due, and returns the number of events. */
static int wait_for_work(struct epoll_event *events)
{
    int64_t start = now(), wait = SECOND;
    int count;

    for (int fd = 0; fd < fd_limit; fd++) {
        struct source *source = &sources[fd];
        bool reads = !source->has_ended && source->held_bytes < MAX_HELD_BYTES;
        bool is_blocked = source->kind == STREAM && sources[source->target].is_full;

        if (source->kind != UNUSED)
            watch(fd, (reads ? EPOLLIN : 0) | (source->is_full ? EPOLLOUT : 0));
        if (source->first && !is_blocked && source->first->due - start < wait)
            wait = source->first->due > start ? source->first->due - start : 0;
    }
    count = epoll_pwait2(epoll, events, MAX_FDS, &(struct timespec){ wait / SECOND, wait % SECOND }, NULL);
    if (count < 0 && errno != EINTR)
        err(1, "epoll_pwait2");
    return count;
}

static void handle(int fd, uint32_t events)
{
    if (events & (EPOLLOUT | EPOLLERR | EPOLLHUP))
        sources[fd].is_full = false;
    if (events == EPOLLOUT || sources[fd].has_ended)
        return;
    switch (sources[fd].kind) {
    case CONTROL: report(); break;
    case INBOX: accept_program(fd); break;
    case LISTENER: accept_stream(fd); break;
    case STREAM: read_stream(fd); break;
    case SYNCS: read_sync(fd, events); break;
    case UNUSED: break;
    }
}

[[noreturn]] static void serve(char **arguments)
{
    static struct epoll_event events[MAX_FDS];

    epoll = epoll_create1(0);
    link_ns = atoll(arguments[0]) * 1000;
    sync_ns = atoll(arguments[1]) * 1000;
    add(STDIN_FILENO, CONTROL, 0);
    add(atoi(arguments[2]), INBOX, 0);
    for (char **link = arguments + 3; *link; link++) {
        int fd, port;

        if (sscanf(*link, "%d:%d", &fd, &port) != 2)
            errx(2, "%s is not LISTENER_FD:PORT", *link);
        add(fd, LISTENER, port);
    }
    /* Both keep the delays exact. The priority needs privileges, and without it a busy client adds to them. */
    prctl(PR_SET_TIMERSLACK, 1L);
    sched_setscheduler(0, SCHED_FIFO, &(struct sched_param){ .sched_priority = 1 });
    for (;;) {
        int count = wait_for_work(events);

        for (int at = 0; at < count; at++)
            handle(events[at].data.fd, events[at].events);
        for (int fd = 0; fd < fd_limit; fd++) {
            if (sources[fd].kind == STREAM)
                write_due_bytes(fd);
            else if (sources[fd].kind == SYNCS)
                finish_due_syncs(fd);
        }
    }
}

/* Returns the descriptor that receives the syncs of this process and of its descendants. */
static int intercept_syncs(void)
{
    struct sock_filter rules[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fsync, 2, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fdatasync, 1, 0),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_USER_NOTIF),
    };
    struct sock_fprog filter = { sizeof rules / sizeof *rules, rules };
    /* Without the second flag, each signal of Go's scheduler would start the delay again. */
    unsigned flags = SECCOMP_FILTER_FLAG_NEW_LISTENER | SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV;
    int fd = -1;

    if (prctl(PR_SET_NO_NEW_PRIVS, 1L, 0L, 0L, 0L) == 0)
        fd = syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, flags, &filter);
    if (fd < 0)
        err(1, "cannot intercept syncs, which needs seccomp and Linux 5.19");
    return fd;
}

[[noreturn]] static void run(const char *inbox, char **command)
{
    struct sockaddr_un address = { .sun_family = AF_UNIX };
    union envelope envelope = { .header = { .cmsg_len = CMSG_LEN(sizeof(int)), .cmsg_level = SOL_SOCKET,
                                            .cmsg_type = SCM_RIGHTS } };
    struct msghdr message = { .msg_name = &address, .msg_namelen = sizeof address,
                              .msg_control = &envelope, .msg_controllen = sizeof envelope };
    int fd = intercept_syncs();

    snprintf(address.sun_path, sizeof address.sun_path, "%s", inbox);
    memcpy(CMSG_DATA(&envelope.header), &fd, sizeof fd);
    if (sendmsg(socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0), &message, 0) < 0)
        err(1, "no relay at %s", inbox);
    execvp(command[0], command);
    err(1, "cannot run %s", command[0]);
}

int main(int count, char **arguments)
{
    if (count >= 5 && strcmp(arguments[1], "serve") == 0)
        serve(arguments + 2);
    if (count >= 4 && strcmp(arguments[1], "run") == 0)
        run(arguments[2], arguments + 3);
    errx(2, "usage: relay serve LINK_US SYNC_US INBOX_FD LISTENER_FD:PORT... | relay run INBOX_PATH COMMAND...");
}
