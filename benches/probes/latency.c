// End-to-end latency through librdkafka: latency BROKERS TOPIC RATE COUNT. Prints one latency a line, in microseconds.
//
// Open loop: record i is due at start + i / RATE and its latency counts from then, however late it was sent.
#include <pthread.h>
#include <string.h>

#include "probe.h"

struct record {
    int64_t due;
    char padding[92];
} __attribute__((packed));

struct load {
    rd_kafka_topic_t *topic;
    int64_t rate, count;
};

static rd_kafka_topic_t *open_topic(rd_kafka_type_t kind, const char *brokers, const char *name) {
    rd_kafka_conf_t *conf = rd_kafka_conf_new();
    if (kind == RD_KAFKA_PRODUCER) set(conf, "linger.ms", "0");
    return rd_kafka_topic_new(open_client(kind, brokers, conf), name, NULL);
}

static void write_record(rd_kafka_topic_t *topic, int64_t due) {
    struct record record = {.due = due};
    if (rd_kafka_produce(topic, 0, RD_KAFKA_MSG_F_COPY, &record, sizeof record, NULL, 0, NULL)) fail("the producer's queue is full");
}

// When the next record was due; 0 for a record that is not ours.
static int64_t read_record(rd_kafka_topic_t *topic) {
    rd_kafka_message_t *message = rd_kafka_consume(topic, 0, PATIENCE_MS);
    if (!message) fail("a record did not come back");
    if (message->err) fail(rd_kafka_message_errstr(message));
    struct record record = {0};
    if (message->len == sizeof record) memcpy(&record, message->payload, sizeof record);
    rd_kafka_message_destroy(message);
    return record.due;
}

static void *write_all(void *argument) {
    const struct load *load = argument;
    const int64_t start = now();
    for (int64_t index = 1; index <= load->count; index++) {
        const int64_t due = start + index * SECOND / load->rate;
        sleep_until(due);
        write_record(load->topic, due);
    }
    return NULL;
}

int main(int count, char **words) {
    if (count != 5) fail("latency BROKERS TOPIC RATE COUNT");
    struct load load = {open_topic(RD_KAFKA_PRODUCER, words[1], words[2]), atoll(words[3]), atoll(words[4])};
    rd_kafka_topic_t *consumed = open_topic(RD_KAFKA_CONSUMER, words[1], words[2]);
    if (rd_kafka_consume_start(consumed, 0, 0)) fail("the consumer does not start");
    // One record there and back: both clients are connected then.
    write_record(load.topic, now());
    while (!read_record(consumed)) {}
    pthread_t writer;
    if (pthread_create(&writer, NULL, write_all, &load)) fail("no thread");
    for (int64_t index = 0; index < load.count; index++) {
        const int64_t due = read_record(consumed);
        printf("%ld\n", (now() - due) / 1000);
    }
    return pthread_join(writer, NULL);
}
