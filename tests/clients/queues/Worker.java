import java.time.Duration;
import java.util.List;
import java.util.Map;

import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** A member of a share group on the Java client. tests/lab/queues/workers.py describes its arguments, jobs and output. */
public final class Worker {
    private Worker() {}

    public static void main(String[] arguments) throws InterruptedException {
        Map<String, Object> config = Map.of(
            "bootstrap.servers", arguments[0], "group.id", arguments[1], "share.acknowledgement.mode", "explicit");
        try (var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(arguments[2]));
            while (true) {
                work(consumer);
            }
        }
    }

    private static void work(KafkaShareConsumer<String, String> consumer) throws InterruptedException {
        var records = consumer.poll(Duration.ofMillis(200));
        if (records.isEmpty()) {
            say("idle");
            return;
        }
        long milliseconds = 0;
        for (var record : records) {
            say("lent " + record.partition() + " " + record.offset() + " " + record.deliveryCount().orElseThrow() + " " + record.value());
            milliseconds = Math.max(milliseconds, Long.parseLong(step(record)[1]));
        }
        Thread.sleep(milliseconds);
        say("acknowledging");
        records.forEach(record -> consumer.acknowledge(record, AcknowledgeType.valueOf(step(record)[0])));
        consumer.commitSync(Duration.ofSeconds(10)).forEach((partition, error) ->
            say(error.isEmpty() ? "confirmed " + partition.partition() : "error " + error.get()));
    }

    private static String[] step(ConsumerRecord<String, String> record) {
        return record.value().split(",")[Math.min(record.deliveryCount().orElseThrow(), 2)].split(":");
    }

    private static void say(String event) {
        System.out.println(System.nanoTime() + " " + event);
    }
}
