package ottla.interop;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.io.FileNotFoundException;
import java.io.PrintStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Properties;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** A writer or a reader with a login of its own, in the background. tests/lab/flows.py says what it does and logs. */
final class Flow {
    private final JsonNode request;
    private final PrintStream log;

    private Flow(JsonNode request) throws FileNotFoundException {
        this.request = request;
        log = new PrintStream(request.get("log").asText());
    }

    static void start(JsonNode request) throws FileNotFoundException {
        Thread thread = new Thread(new Flow(request)::run);
        thread.setDaemon(true);
        thread.start();
    }

    private void run() {
        try {
            if (request.get("role").asText().equals("writer")) {
                write();
            } else {
                read();
            }
        } catch (Exception error) {
            List<String> causes = new ArrayList<>();
            for (Throwable cause = error; cause != null; cause = cause.getCause()) {
                causes.add(cause.toString());
            }
            log.println(event("error").put("text", String.join(": ", causes)));
        }
        log.println(event("end"));
        log.close();
    }

    private void write() throws Exception {
        Properties config = Security.properties(request);
        config.put("enable.idempotence", "true");
        config.put("linger.ms", "0");
        config.put("max.block.ms", request.get("patience_ms").asText());
        config.put("delivery.timeout.ms", request.get("patience_ms").asText());
        config.put("request.timeout.ms", request.get("patience_ms").asInt() / 2);
        String topic = request.get("topic").asText();
        try (KafkaProducer<String, String> producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            for (int count = 0; goesOn(); Thread.sleep(request.get("pause_ms").asLong())) {
                long began = System.nanoTime();
                List<Future<RecordMetadata>> sent = new ArrayList<>();
                for (int end = count + request.get("burst").asInt(); count < end; count++) {
                    String value = request.get("tag").asText() + " " + count;
                    value += " ".repeat(Math.max(0, request.get("size").asInt() - value.length()));
                    sent.add(producer.send(new ProducerRecord<>(topic, count % request.get("partitions").asInt(), null, value)));
                }
                for (Future<RecordMetadata> one : sent) {
                    await(one, producer);
                }
                log.println(event("acknowledged").put("count", count).put("took", (System.nanoTime() - began) / 1e9));
            }
        }
    }

    /** A producer that fails to authenticate again keeps its records and tries on: only its metrics tell. */
    private void await(Future<RecordMetadata> sent, KafkaProducer<String, String> producer) throws Exception {
        while (true) {
            try {
                sent.get(200, TimeUnit.MILLISECONDS);
                return;
            } catch (TimeoutException notYet) {
                producer.metrics().forEach((name, metric) -> {
                    if (name.name().matches("failed-(re)?authentication-total") && (double) metric.metricValue() > 0) {
                        log.println(event("notice").put("text", name.name() + " " + metric.metricValue()));
                    }
                });
            }
        }
    }

    private void read() {
        Properties config = Security.properties(request);
        config.put("group.id", request.get("group").asText());
        config.put("auto.offset.reset", "earliest");
        config.put("fetch.max.wait.ms", "100");
        try (KafkaConsumer<String, String> consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(request.get("topic").asText()));
            while (goesOn()) {
                for (ConsumerRecord<String, String> record : consumer.poll(Duration.ofMillis(100))) {
                    log.println(event("read").put("partition", record.partition()).put("offset", record.offset())
                            .put("value", record.value().strip()));
                }
            }
        }
    }

    private boolean goesOn() {
        return !Files.exists(Path.of(request.get("stop").asText()));
    }

    private static ObjectNode event(String kind) {
        return Driver.JSON.createObjectNode().put("event", kind).put("at", System.currentTimeMillis() / 1e3);
    }
}
