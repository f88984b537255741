import java.time.Duration;
import java.util.List;
import java.util.Map;

import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * Members of a share group that fetch with the default settings, and release a whole poll if one of its jobs is "bad". Any other job
 * is a number of milliseconds to work. The arguments are the bootstrap servers, the name of the group and its topic, and the members.
 */
public final class BatchWorkers {
    private BatchWorkers() {}

    public static void main(String[] arguments) {
        for (int i = 0; i < Integer.parseInt(arguments[2]); i++) {
            new Thread(() -> work(arguments[0], arguments[1])).start();
        }
    }

    private static void work(String bootstrap, String queue) {
        Map<String, Object> config = Map.of("bootstrap.servers", bootstrap, "group.id", queue, "share.acknowledgement.mode", "explicit");
        try (var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(queue));
            while (true) {
                var records = consumer.poll(Duration.ofMillis(200));
                var verdict = AcknowledgeType.ACCEPT;
                for (var record : records) {
                    if (record.value().equals("bad")) {
                        verdict = AcknowledgeType.RELEASE;
                    } else {
                        Thread.sleep(Long.parseLong(record.value()));
                    }
                }
                for (var record : records) {
                    consumer.acknowledge(record, verdict);
                }
            }
        } catch (InterruptedException interruption) {
            Thread.currentThread().interrupt();
        }
    }
}
