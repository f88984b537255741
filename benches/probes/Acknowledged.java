import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Acknowledged BROKERS TOPIC: a producer with default settings writes a record every 10 ms. For each it prints when it was sent
 * and when it was acknowledged, in nanoseconds of the system's monotonic clock.
 */
public final class Acknowledged {
    public static void main(String[] words) throws InterruptedException {
        var bytes = new ByteArraySerializer();
        var producer = new KafkaProducer<>(Map.<String, Object>of("bootstrap.servers", words[0]), bytes, bytes);
        while (true) {
            long sent = System.nanoTime();
            producer.send(new ProducerRecord<>(words[1], new byte[100]), (written, error) -> {
                if (error == null) System.out.println(sent + " " + System.nanoTime());
            });
            Thread.sleep(10);
        }
    }
}
