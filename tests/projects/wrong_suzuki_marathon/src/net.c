#include "net.h"

#include <netdb.h>
#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

static int server, links[JUDGES];

static int try_connect(int id) {
    char name[24];
    sprintf(name, "judge%d", id);
    struct addrinfo hints = {.ai_family = AF_INET, .ai_socktype = SOCK_STREAM}, *info;
    if (getaddrinfo(name, "7420", &hints, &info)) return -1;
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    if (connect(fd, info->ai_addr, info->ai_addrlen) < 0) {
        close(fd);
        fd = -1;
    }
    freeaddrinfo(info);
    return fd;
}

void net_start(int me) {
    struct sockaddr_in any = {.sin_family = AF_INET, .sin_port = htons(7420)};
    server = socket(AF_INET, SOCK_STREAM, 0);
    if (bind(server, (struct sockaddr *)&any, sizeof any) || listen(server, 16)) {
        perror("server");
        exit(1);
    }
    for (int i = 0; i < JUDGES; i++)
        while (i != me && (links[i] = try_connect(i)) < 0) usleep(200000);
}

void net_send(int to, const struct packet *p) {
    if (send(links[to], p, sizeof *p, MSG_NOSIGNAL) < 0) perror("send");
}

int net_accept(void) { return accept(server, NULL, NULL); }
