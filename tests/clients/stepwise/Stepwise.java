import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ArrayNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Transactional producers of the Java client that make one call for each JSON line on stdin, and answer with a line on stdout.
 * `name` is the transactional id, and the group of its offsets. confluent_stepwise.py takes the same requests.
 */
public final class Stepwise {
    private final String bootstrap;
    private final Map<String, KafkaProducer<String, String>> producers = new HashMap<>();
    private Observer observer;

    private Stepwise(String bootstrap) {
        this.bootstrap = bootstrap;
    }

    public static void main(String[] words) throws IOException {
        var json = new ObjectMapper();
        var stepwise = new Stepwise(words[0]);
        var in = new BufferedReader(new InputStreamReader(System.in));
        for (String line = in.readLine(); line != null; line = in.readLine()) {
            ObjectNode answer = json.createObjectNode().put("ok", true);
            try {
                stepwise.call(json.readTree(line), answer);
            } catch (Exception error) {
                Throwable cause = error instanceof ExecutionException ? error.getCause() : error;
                answer.put("ok", false).put("error", cause + (cause.getCause() == null ? "" : ", caused by " + cause.getCause()));
            }
            System.out.println(answer);
        }
        System.exit(0);
    }

    private void call(JsonNode request, ObjectNode answer) throws Exception {
        String name = request.path("name").asText();
        String topic = request.path("topic").asText();
        int partition = request.path("partition").asInt();
        KafkaProducer<String, String> producer = producers.get(name);
        switch (request.get("op").asText()) {
            case "init" -> init(name, request);
            case "begin" -> producer.beginTransaction();
            case "send" -> producer.send(new ProducerRecord<>(topic, partition, null, request.get("value").asText())).get();
            case "send_offset" -> {
                try (var consumer = consumer(name)) {
                    var offset = new OffsetAndMetadata(request.get("offset").asLong());
                    producer.sendOffsetsToTransaction(Map.of(new TopicPartition(topic, partition), offset), consumer.groupMetadata());
                }
            }
            case "commit" -> producer.commitTransaction();
            case "abort" -> producer.abortTransaction();
            case "close" -> producers.remove(name).close(Duration.ZERO);
            case "read" -> read(name, new TopicPartition(topic, partition), answer.putArray("values"));
            default -> {
                if (observer == null) observer = new Observer(bootstrap);
                observer.call(request, answer);
            }
        }
    }

    private void init(String name, JsonNode request) {
        int delivery = request.get("delivery_timeout_ms").asInt();
        Map<String, Object> config = Map.of("bootstrap.servers", bootstrap, "transactional.id", name, "linger.ms", 0,
                "transaction.timeout.ms", request.get("transaction_timeout_ms").asInt(),
                "delivery.timeout.ms", delivery, "request.timeout.ms", delivery);
        var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
        producers.put(name, producer);
        producer.initTransactions();
    }

    /** What read_committed shows, from the beginning to the last stable offset. */
    private void read(String group, TopicPartition partition, ArrayNode values) {
        try (var consumer = consumer(group)) {
            consumer.assign(List.of(partition));
            consumer.seek(partition, 0);
            long end = consumer.endOffsets(List.of(partition)).get(partition);
            while (consumer.position(partition) < end) {
                consumer.poll(Duration.ofMillis(50)).forEach(record -> values.add(record.value()));
            }
        }
    }

    private KafkaConsumer<String, String> consumer(String group) {
        Map<String, Object> config = Map.of("bootstrap.servers", bootstrap, "group.id", group, "enable.auto.commit", false,
                "isolation.level", "read_committed", "fetch.max.wait.ms", 10);
        return new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
    }
}
