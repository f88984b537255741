// What the latency probes share. Times are nanoseconds of the monotonic clock.
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "rdkafka.h"

enum { SECOND = 1000000000, PATIENCE_MS = 60000 };

static _Noreturn void fail(const char *what) {
    fprintf(stderr, "%s\n", what);
    exit(1);
}

static int64_t now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec * SECOND + time.tv_nsec;
}

static void sleep_until(int64_t due) {
    clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &(struct timespec){due / SECOND, due % SECOND}, NULL);
}

static void set(rd_kafka_conf_t *conf, const char *key, const char *value) {
    char error[256];
    if (rd_kafka_conf_set(conf, key, value, error, sizeof error)) fail(error);
}

static rd_kafka_t *open_client(rd_kafka_type_t kind, const char *brokers, rd_kafka_conf_t *conf) {
    char error[256];
    set(conf, "bootstrap.servers", brokers);
    rd_kafka_t *client = rd_kafka_new(kind, conf, error, sizeof error);
    if (!client) fail(error);
    return client;
}
