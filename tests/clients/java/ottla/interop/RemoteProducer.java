package ottla.interop;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PrintWriter;
import java.io.UncheckedIOException;
import java.net.Socket;
import java.time.Duration;
import java.util.Properties;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

/** A producer with default timeouts and retries that takes its calls from a socket (tests/lab/stock/remote.py). */
final class RemoteProducer {
    private final Properties config = new Properties();
    private final Socket socket;
    private final PrintWriter results;
    private KafkaProducer<String, String> producer;

    static void start(String bootstrap, JsonNode request) throws IOException {
        Thread thread = new Thread(new RemoteProducer(bootstrap, request)::serve);
        thread.setDaemon(true);
        thread.start();
    }

    private RemoteProducer(String bootstrap, JsonNode request) throws IOException {
        config.put("bootstrap.servers", bootstrap);
        config.put("acks", request.get("acks").asText());
        config.put("enable.idempotence", request.get("idempotent").asText());
        if (request.hasNonNull("transactional_id")) {
            config.put("transactional.id", request.get("transactional_id").asText());
        }
        socket = new Socket("127.0.0.1", request.get("port").asInt());
        socket.setTcpNoDelay(true);
        results = new PrintWriter(socket.getOutputStream(), true);
    }

    private void serve() {
        try (BufferedReader calls = new BufferedReader(new InputStreamReader(socket.getInputStream()))) {
            for (String line = calls.readLine(); line != null; line = calls.readLine()) {
                JsonNode call = Driver.JSON.readTree(line);
                String name = call.get("call").asText();
                if (name.equals("send")) {
                    call.get("records").forEach(this::send);
                } else {
                    call(name);
                }
            }
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        } finally {
            if (producer != null) {
                producer.close(Duration.ZERO);
            }
        }
    }

    private void call(String name) {
        try {
            switch (name) {
                case "open" -> open();
                case "begin" -> producer.beginTransaction();
                case "commit" -> producer.commitTransaction();
                case "abort" -> producer.abortTransaction();
                default -> throw new IllegalArgumentException("unknown call " + name);
            }
            results.println(result(name));
        } catch (RuntimeException error) {
            fail(name, error);
        }
    }

    private void open() {
        producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
        if (config.containsKey("transactional.id")) {
            producer.initTransactions();
        }
    }

    private void send(JsonNode record) {
        String topic = record.get("topic").asText();
        String value = record.get("value").asText();
        try {
            producer.send(new ProducerRecord<>(topic, record.get("partition").asInt(), null, value), (stored, error) -> {
                if (error == null) {
                    results.println(result(value).put("offset", stored.offset()));
                } else {
                    fail(value, error);
                }
            });
        } catch (RuntimeException error) {
            fail(value, error);
        }
    }

    private void fail(String subject, Exception error) {
        String cause = error.getCause() == null ? "" : ": " + error.getCause();
        results.println(result(subject).put("error", error + cause));
    }

    private static ObjectNode result(String subject) {
        return Driver.JSON.createObjectNode().put("of", subject);
    }
}
