import java.io.FileReader;
import java.io.IOException;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.Produced;
import org.apache.kafka.streams.processor.StateRestoreListener;

/**
 * Counts words exactly once, in RocksDB: {@code WordCount BOOTSTRAP INPUT OUTPUT APPLICATION_ID STATE_DIRECTORY [CLIENT_PROPERTIES]}.
 *
 * Nothing is cached, so each word that is read writes its new count. It ends with 1 if Kafka Streams gives up.
 */
public final class WordCount {
    public static void main(String[] args) throws IOException {
        StreamsBuilder builder = new StreamsBuilder();
        builder.stream(args[1], Consumed.with(Serdes.String(), Serdes.String()))
            .flatMapValues(line -> List.of(line.split(" ")))
            .groupBy((key, word) -> word, Grouped.with("words", Serdes.String(), Serdes.String()))
            .count(Materialized.as("counts"))
            .toStream()
            .mapValues(count -> Long.toString(count))
            .to(args[2], Produced.with(Serdes.String(), Serdes.String()));

        Properties config = new Properties();
        if (args.length > 5) {
            try (var file = new FileReader(args[5])) {
                config.load(file);
            }
        }
        config.put("bootstrap.servers", args[0]);
        config.put("application.id", args[3]);
        config.put("state.dir", args[4]);
        config.put("processing.guarantee", "exactly_once_v2");
        config.put("statestore.cache.max.bytes", 0);
        // So that a short run deletes from the repartition topic, and soon misses an instance that is gone.
        config.put("repartition.purge.interval.ms", 2_000);
        config.put("session.timeout.ms", 6_000);
        config.put("heartbeat.interval.ms", 1_000);

        KafkaStreams streams = new KafkaStreams(builder.build(), config);
        streams.setGlobalStateRestoreListener(new Restored());
        streams.setStateListener((now, before) -> {
            if (now == KafkaStreams.State.ERROR) {
                Runtime.getRuntime().halt(1);
            }
        });
        Runtime.getRuntime().addShutdownHook(new Thread(() -> {
            streams.close();
            System.out.println("closed: " + streams.state());
        }));
        streams.start();
        System.out.println("instance started");
    }

    /** Says how much of a store came from its changelog. */
    private static final class Restored implements StateRestoreListener {
        @Override
        public void onRestoreStart(TopicPartition partition, String store, long from, long to) {}

        @Override
        public void onBatchRestored(TopicPartition partition, String store, long offset, long records) {}

        @Override
        public void onRestoreEnd(TopicPartition partition, String store, long records) {
            System.out.println("restored: " + records);
        }
    }
}
