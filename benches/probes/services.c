// The traffic of ordinary services through librdkafka: services BROKERS TOPIC PRODUCERS GROUPS KEY=VALUE...
//
// Each line "RATE COUNT" on standard input starts a round, in which idempotent producers with default settings send keyed JSON. When every
// group has read the round, one line gives the latencies in microseconds, in the order of arrival. A latency counts from when its record
// was due, however late it was sent.
#include <pthread.h>
#include <stdatomic.h>
#include <string.h>

#include "probe.h"

enum { PRODUCERS_MAX = 256, VALUE_BYTES = 600, SETTINGS_AT = 5 };

static char **arguments;
static atomic_long received;

static rd_kafka_t *open_with(rd_kafka_type_t kind, rd_kafka_conf_t *conf) {
    for (char **pair = arguments + SETTINGS_AT; *pair; pair++) {
        char key[128];
        if (sscanf(*pair, "%127[^=]", key) != 1 || (*pair)[strlen(key)] != '=') fail("a setting must be KEY=VALUE");
        set(conf, key, *pair + strlen(key) + 1);
    }
    return open_client(kind, arguments[1], conf);
}

static void *read_as_group(void *number) {
    char group[300];
    snprintf(group, sizeof group, "%s-%ld", arguments[2], (long)number);
    rd_kafka_conf_t *conf = rd_kafka_conf_new();
    set(conf, "group.id", group);
    set(conf, "auto.offset.reset", "earliest");
    rd_kafka_t *consumer = open_with(RD_KAFKA_CONSUMER, conf);
    rd_kafka_topic_partition_list_t *subscription = rd_kafka_topic_partition_list_new(1);
    rd_kafka_topic_partition_list_add(subscription, arguments[2], RD_KAFKA_PARTITION_UA);
    if (rd_kafka_subscribe(consumer, subscription)) fail("the consumer cannot subscribe");
    while (1) {
        rd_kafka_message_t *message = rd_kafka_consumer_poll(consumer, PATIENCE_MS);
        if (!message) continue;
        if (message->err) {
            fprintf(stderr, "%s\n", rd_kafka_message_errstr(message));
        } else {
            int64_t due;
            if (message->key_len != sizeof due) fail("the topic has records of another program");
            memcpy(&due, message->key, sizeof due);
            printf("%ld ", (now() - due) / 1000);
            received++;
        }
        rd_kafka_message_destroy(message);
    }
    return NULL;
}

static void await_received(long count) {
    const int64_t deadline = now() + (int64_t)PATIENCE_MS * (SECOND / 1000);
    while (received < count) {
        if (now() > deadline) fail("a record did not reach every group");
        sleep_until(now() + SECOND / 100);
    }
}

int main(int count, char **words) {
    if (count < SETTINGS_AT || atol(words[3]) < 1 || atol(words[3]) > PRODUCERS_MAX) fail("services BROKERS TOPIC PRODUCERS GROUPS KEY=VALUE...");
    arguments = words;
    const long producer_count = atol(words[3]);
    const long group_count = atol(words[4]);
    static rd_kafka_topic_t *producers[PRODUCERS_MAX];
    for (long index = 0; index < producer_count; index++) {
        rd_kafka_conf_t *conf = rd_kafka_conf_new();
        set(conf, "enable.idempotence", "true");
        producers[index] = rd_kafka_topic_new(open_with(RD_KAFKA_PRODUCER, conf), words[2], NULL);
    }
    for (long number = 0; number < group_count; number++) {
        pthread_t reader;
        if (pthread_create(&reader, NULL, read_as_group, (void *)number)) fail("no thread");
    }
    static char value[VALUE_BYTES + 1];
    snprintf(value, sizeof value, "{\"note\":\"%0*d\"}", VALUE_BYTES - 11, 0);
    long rate, records, expected = 0;
    while (scanf("%ld %ld", &rate, &records) == 2) {
        const int64_t start = now();
        for (long index = 0; index < records; index++) {
            // The time is the key, so the records spread over the partitions.
            const int64_t due = start + index * SECOND / rate;
            if (due > now()) sleep_until(due);
            rd_kafka_topic_t *producer = producers[random() % producer_count];
            if (rd_kafka_produce(producer, RD_KAFKA_PARTITION_UA, RD_KAFKA_MSG_F_BLOCK, value, VALUE_BYTES, &due, sizeof due, NULL))
                fail(rd_kafka_err2str(rd_kafka_last_error()));
        }
        expected += records * group_count;
        await_received(expected);
        putchar('\n');
        fflush(stdout);
    }
    _Exit(0);
}
