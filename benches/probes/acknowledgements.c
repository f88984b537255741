// Acknowledgement latency of keyed records of 1 KiB through librdkafka: acknowledgements BROKERS TOPIC RATE COUNT IN_FLIGHT.
// Prints one latency a line, in microseconds, in the order in which the records were due.
//
// Open loop: record i is due at start + i / RATE and its latency counts from then, however late it was sent.
#include <pthread.h>

#include "probe.h"

struct load {
    rd_kafka_topic_t *topic;
    int64_t rate, count;
    // For each record, the time at which it is due. Its acknowledgement replaces that with the latency.
    int64_t *times;
};

static int64_t acknowledged;

static void note_delivery(rd_kafka_t *client, const rd_kafka_message_t *message, void *opaque) {
    (void)client, (void)opaque;
    if (message->err) fail(rd_kafka_message_errstr(message));
    int64_t *time = message->_private;
    *time = now() - *time;
    acknowledged++;
}

static void *write_all(void *argument) {
    static char value[1024];
    const struct load *load = argument;
    const int64_t start = now();
    for (int64_t key = 0; key < load->count; key++) {
        int64_t *due = &load->times[key];
        *due = start + (key + 1) * SECOND / load->rate;
        sleep_until(*due);
        if (rd_kafka_produce(load->topic, RD_KAFKA_PARTITION_UA, RD_KAFKA_MSG_F_BLOCK, value, sizeof value, &key, sizeof key, due))
            fail(rd_kafka_err2str(rd_kafka_last_error()));
    }
    return NULL;
}

static void run(rd_kafka_t *client, struct load load) {
    pthread_t writer;
    if (pthread_create(&writer, NULL, write_all, &load)) fail("no thread");
    for (acknowledged = 0; acknowledged < load.count;)
        if (!rd_kafka_poll(client, PATIENCE_MS)) fail("a record was not acknowledged");
    pthread_join(writer, NULL);
}

int main(int count, char **words) {
    if (count != 6 || atoll(words[3]) < 1 || atoll(words[4]) < 1) fail("acknowledgements BROKERS TOPIC RATE COUNT IN_FLIGHT");
    rd_kafka_conf_t *conf = rd_kafka_conf_new();
    rd_kafka_conf_set_dr_msg_cb(conf, note_delivery);
    set(conf, "linger.ms", "0");
    set(conf, "max.in.flight", words[5]);
    rd_kafka_t *client = open_client(RD_KAFKA_PRODUCER, words[1], conf);
    struct load load = {rd_kafka_topic_new(client, words[2], NULL), atoll(words[3]), atoll(words[4]), NULL};
    load.times = calloc(load.count, sizeof *load.times);
    if (!load.times) fail("no memory");
    // After one record, the client is connected and knows the partitions.
    run(client, (struct load){load.topic, load.rate, 1, load.times});
    run(client, load);
    for (int64_t index = 0; index < load.count; index++) printf("%ld\n", load.times[index] / 1000);
    free(load.times);
}
