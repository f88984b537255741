import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.Scanner;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.Stream;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.LongDeserializer;
import org.apache.kafka.common.serialization.LongSerializer;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Services BROKERS TOPIC PRODUCERS GROUPS KEY=VALUE...: the traffic, input and output of services.c, with the Java client. */
public final class Services {
    private static final String VALUE = "{\"note\":\"" + "0".repeat(589) + "\"}";
    private static final BlockingQueue<Long> LATENCIES = new LinkedBlockingQueue<>();

    public static void main(String[] words) throws InterruptedException {
        var settings = new HashMap<String, Object>(Map.of("bootstrap.servers", words[0]));
        Stream.of(words).skip(4).map(pair -> pair.split("=", 2)).forEach(pair -> settings.put(pair[0], pair[1]));
        var topic = words[1];
        var producers = Stream.generate(() -> new KafkaProducer<>(settings, new LongSerializer(), new StringSerializer()))
            .limit(Integer.parseInt(words[2])).toList();
        int groups = Integer.parseInt(words[3]);
        for (int number = 0; number < groups; number++) {
            var group = topic + "-" + number;
            var reader = new Thread(() -> readAsGroup(group, topic, new HashMap<>(settings)));
            reader.setDaemon(true);
            reader.start();
        }
        var chance = new Random(1);
        var rounds = new Scanner(System.in);
        while (rounds.hasNextLong()) {
            long rate = rounds.nextLong();
            long records = rounds.nextLong();
            long start = System.nanoTime();
            for (long index = 0; index < records; index++) {
                long due = start + TimeUnit.SECONDS.toNanos(index) / rate;
                while (System.nanoTime() < due) LockSupport.parkNanos(due - System.nanoTime());
                producers.get(chance.nextInt(producers.size())).send(new ProducerRecord<>(topic, due, VALUE));
            }
            printLatencies(records * groups);
        }
    }

    private static void readAsGroup(String group, String topic, Map<String, Object> settings) {
        settings.putAll(Map.of("group.id", group, "auto.offset.reset", "earliest"));
        var consumer = new KafkaConsumer<>(settings, new LongDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(topic));
        while (true) {
            for (var record : consumer.poll(Duration.ofSeconds(1))) LATENCIES.add((System.nanoTime() - record.key()) / 1000);
        }
    }

    private static void printLatencies(long count) throws InterruptedException {
        var line = new StringBuilder();
        for (long index = 0; index < count; index++) {
            Long latency = LATENCIES.poll(1, TimeUnit.MINUTES);
            if (latency == null) throw new IllegalStateException("a record did not reach every group");
            line.append(latency).append(' ');
        }
        System.out.println(line);
    }
}
