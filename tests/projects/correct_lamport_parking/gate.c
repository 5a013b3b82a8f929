/* Three gates of a car park share the number of free spaces (Lamport's algorithm). */
#include <fcntl.h>
#include <netdb.h>
#include <netinet/in.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#define N 3
#define CARS 8

enum { REQUEST, ACK, RELEASE, DONE };
struct message { int type, from, stamp; };

static int me, lamport, finished;
static int out[N];
static int request[N]; /* 0 means no request */
static int latest[N];
static struct pollfd in[N - 1];

static void die(const char *what) {
    perror(what);
    exit(1);
}

static long now_ms(void) {
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    return t.tv_sec * 1000 + t.tv_nsec / 1000000;
}

static int dial(int id) {
    char host[24];
    snprintf(host, sizeof host, "gate%d", id);
    for (;; usleep(200000)) {
        struct addrinfo hints = {.ai_family = AF_INET, .ai_socktype = SOCK_STREAM}, *a;
        if (getaddrinfo(host, "5000", &hints, &a) != 0) continue;
        int fd = socket(AF_INET, SOCK_STREAM, 0);
        int rc = connect(fd, a->ai_addr, a->ai_addrlen);
        freeaddrinfo(a);
        if (rc == 0) return fd;
        close(fd);
    }
}

static void tell(int to, int type) {
    struct message m = {type, me, lamport};
    send(out[to], &m, sizeof m, MSG_NOSIGNAL);
}

static void broadcast(int type) {
    lamport++;
    for (int i = 0; i < N; i++)
        if (i != me) tell(i, type);
}

static void pump(int timeout) {
    if (poll(in, N - 1, timeout) <= 0) return;
    for (int i = 0; i < N - 1; i++) {
        struct message m;
        if (!in[i].revents) continue;
        size_t got = 0;
        ssize_t n;
        while (got < sizeof m && (n = recv(in[i].fd, (char *)&m + got, sizeof m - got, 0)) > 0) got += n;
        if (got < sizeof m) {
            close(in[i].fd);
            in[i].fd = -1;
            continue;
        }
        lamport = (m.stamp > lamport ? m.stamp : lamport) + 1;
        latest[m.from] = m.stamp;
        if (m.type == REQUEST) {
            request[m.from] = m.stamp;
            tell(m.from, ACK);
        } else if (m.type == RELEASE) {
            request[m.from] = 0;
        } else if (m.type == DONE) {
            finished++;
        }
    }
}

static int my_turn(void) {
    for (int i = 0; i < N; i++) {
        if (i == me) continue;
        if (latest[i] <= request[me]) return 0;
        if (request[i] && (request[i] < request[me] || (request[i] == request[me] && i < me))) return 0;
    }
    return 1;
}

static void let_car_in(void) {
    char text[32] = {0};
    int fd = open("/lot/free_spaces.txt", O_RDWR);
    if (fd < 0 || read(fd, text, sizeof text - 1) < 0) die("read");
    int spaces = atoi(text) - 1;
    usleep(40000); /* the barrier opens */
    int length = snprintf(text, sizeof text, "%d\n", spaces);
    if (pwrite(fd, text, length, 0) != length || ftruncate(fd, length) < 0) die("write");
    close(fd);
    printf("gate %d: %d spaces left\n", me, spaces);
    fflush(stdout);
}

int main(int argc, char **argv) {
    if (argc != 2) return 2;
    me = atoi(argv[1]);
    srand(time(NULL) + 97 * me);

    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(5000)};
    int server = socket(AF_INET, SOCK_STREAM, 0);
    if (bind(server, (struct sockaddr *)&address, sizeof address) < 0 || listen(server, 8) < 0) die("listen");
    for (int i = 0; i < N; i++)
        if (i != me) out[i] = dial(i);
    for (int i = 0; i < N - 1; i++) {
        while ((in[i].fd = accept(server, NULL, NULL)) < 0) usleep(100000);
        in[i].events = POLLIN;
    }

    for (int car = 0; car < CARS; car++) {
        long arrival = now_ms() + 400 + rand() % 600, left;
        while ((left = arrival - now_ms()) > 0) pump(left);
        broadcast(REQUEST);
        request[me] = lamport;
        while (!my_turn()) pump(-1);
        let_car_in();
        request[me] = 0;
        broadcast(RELEASE);
    }
    broadcast(DONE);
    while (finished < N - 1) pump(-1);
    sleep(1);
    return 0;
}
