/* Judges at the finish line give each runner the next place (Suzuki-Kasami). */
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "net.h"

#define RUNNERS 6

static int me, have_token, in_section;
static int asked[JUDGES];
static struct token token;
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t arrived = PTHREAD_COND_INITIALIZER;

static void pass_if_wanted(void) {
    for (int j = 0; j < JUDGES; j++) {
        int queued = 0;
        for (int k = 0; k < token.length; k++) queued |= token.queue[k] == j;
        if (!queued && asked[j] == token.served[j] + 1) token.queue[token.length++] = j;
    }
    if (token.length == 0) return;
    int next = token.queue[0];
    token.length--;
    memmove(token.queue, token.queue + 1, token.length * sizeof(int));
    have_token = 0;
    net_send(next, &(struct packet){.kind = TOKEN, .from = me, .token = token});
}

static void *reader(void *stream) {
    struct packet p;
    while (fread(&p, sizeof p, 1, stream) == 1) {
        pthread_mutex_lock(&lock);
        if (p.kind == TOKEN) {
            token = p.token;
            have_token = in_section = 1;
            pthread_cond_signal(&arrived);
        } else {
            if (p.number > asked[p.from]) asked[p.from] = p.number;
            if (have_token && !in_section) pass_if_wanted();
        }
        pthread_mutex_unlock(&lock);
    }
    return NULL;
}

static void request_cs(void) {
    pthread_mutex_lock(&lock);
    if (!have_token) {
        struct packet p = {.kind = ASK, .from = me, .number = ++asked[me]};
        for (int j = 0; j < JUDGES; j++)
            if (j != me) net_send(j, &p);
        while (!have_token) pthread_cond_wait(&arrived, &lock);
    }
    in_section = 1;
    pthread_mutex_unlock(&lock);
}

static void release_cs(void) {
    pthread_mutex_lock(&lock);
    in_section = 0;
    token.served[me] = asked[me];
    pass_if_wanted();
    pthread_mutex_unlock(&lock);
}

static void record(int bib) {
    char line[128];
    int place = 1;

    request_cs();
    FILE *results = fopen("/race/finishers.tsv", "a+");
    if (!results) {
        perror("finishers.tsv");
        exit(1);
    }
    while (fgets(line, sizeof line, results)) place++;
    fprintf(results, "%d\tbib %d\tjudge%d\n", place, bib, me);
    release_cs();

    fclose(results);
    printf("runner %d takes place %d\n", bib, place);
}

int main(void) {
    pthread_t readers[JUDGES - 1];
    setbuf(stdout, NULL);
    me = atoi(getenv("JUDGE_ID"));
    have_token = me == 0;
    srand(time(NULL) * (me + 1));

    net_start(me);
    for (int i = 0; i < JUDGES - 1; i++) pthread_create(&readers[i], NULL, reader, fdopen(net_accept(), "r"));
    for (int i = 1; i <= RUNNERS; i++) {
        usleep(500000 + rand() % 1000000);
        record(100 * (me + 1) + i);
    }
    puts("my lane is empty");
    for (int i = 0; i < JUDGES - 1; i++) pthread_join(readers[i], NULL);
    return 0;
}
