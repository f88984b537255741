import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.util.HashMap;
import java.util.Map;
import java.util.Random;
import java.util.StringJoiner;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Commits BROKERS PARTITIONS SIZE [KEY=VALUE...]: for each line "TOPIC INTERVAL_MS DURATION_MS" on stdin a new producer writes as fast as
 * it can, to each partition in turn, and commits when its transaction is INTERVAL_MS old. With 0 a transaction has one record for each
 * partition; with -1 there are no transactions. The JVM stays, so that only the first runs wait for the compiler.
 *
 * Each run prints a line of JSON: the records, the seconds, and the milliseconds of each commit and of each whole transaction. A commit
 * counts from when all of its records are acknowledged. A record that fails ends the program.
 */
public final class Commits {
    private static final double MS = 1e6;

    public static void main(String[] words) throws IOException {
        int partitions = Integer.parseInt(words[1]);
        byte[] value = new byte[Integer.parseInt(words[2])];
        new Random(1).nextBytes(value);
        var in = new BufferedReader(new InputStreamReader(System.in));
        for (String line = in.readLine(); line != null; line = in.readLine()) {
            String[] run = line.split(" ");
            int interval = Integer.parseInt(run[1]);
            Map<String, Object> config = new HashMap<>(Map.of("bootstrap.servers", words[0]));
            for (int at = 3; at < words.length; at++) config.put(words[at].split("=")[0], words[at].split("=")[1]);
            if (interval >= 0) config.put("transactional.id", run[0]);
            try (var producer = new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer())) {
                var load = new Load(producer, run[0], partitions, value);
                System.out.println(interval < 0 ? load.plain(Long.parseLong(run[2])) : load.transactional(interval, Long.parseLong(run[2])));
            }
        }
    }

    private record Load(KafkaProducer<byte[], byte[]> producer, String topic, int partitions, byte[] value) {
        String plain(long duration) {
            // Not counted: connections are opened, and the partitions' files are made.
            write(0);
            long began = System.nanoTime();
            return result(write(duration), began, "", "");
        }

        String transactional(long interval, long duration) {
            producer.initTransactions();
            producer.beginTransaction();
            write(0);
            producer.commitTransaction();
            StringJoiner commits = new StringJoiner(","), transactions = new StringJoiner(",");
            long began = System.nanoTime(), records = 0;
            while (since(began) < duration) {
                long opened = System.nanoTime();
                producer.beginTransaction();
                records += write(interval);
                long flushed = System.nanoTime();
                producer.commitTransaction();
                commits.add(Double.toString(since(flushed)));
                transactions.add(Double.toString(since(opened)));
            }
            return result(records, began, commits.toString(), transactions.toString());
        }

        /** Sends for so many milliseconds, and at least once to each partition; returns the records when all are acknowledged. */
        private long write(long duration) {
            long began = System.nanoTime(), records = 0;
            do {
                for (int partition = 0; partition < partitions; partition++, records++) {
                    producer.send(new ProducerRecord<>(topic, partition, null, value), (written, error) -> {
                        if (error != null) {
                            error.printStackTrace();
                            Runtime.getRuntime().halt(1);
                        }
                    });
                }
            } while (since(began) < duration);
            producer.flush();
            return records;
        }
    }

    private static double since(long nanoTime) {
        return (System.nanoTime() - nanoTime) / MS;
    }

    private static String result(long records, long began, String commits, String transactions) {
        return "{\"records\":" + records + ",\"seconds\":" + since(began) / 1000 + ",\"commits\":[" + commits + "],\"transactions\":[" + transactions + "]}";
    }
}
