#ifndef NET_H
#define NET_H

#define JUDGES 4

struct token {
    int served[JUDGES];
    int queue[JUDGES];
    int length;
};

struct packet {
    enum { ASK, TOKEN } kind;
    int from, number;
    struct token token;
};

void net_start(int me);
void net_send(int to, const struct packet *p);
int net_accept(void);

#endif
