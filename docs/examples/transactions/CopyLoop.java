// Copies the records of one topic to another, each exactly once, with the Java client (4.0 or newer):
//
//     java -cp 'libs/*' CopyLoop.java BOOTSTRAP INPUT OUTPUT GROUP TRANSACTIONAL_ID
//
// Give each running copy a transactional id of its own. After a fatal error it exits: start it again with the same id.

import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.Producer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.errors.ApplicationRecoverableException;
import org.apache.kafka.common.errors.TimeoutException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

public class CopyLoop {
    public static void main(String[] args) {
        String bootstrap = args[0], input = args[1], output = args[2], group = args[3], transactionalId = args[4];
        Map<String, Object> consumerConfig = Map.of(
            "bootstrap.servers", bootstrap,
            "group.id", group,
            "isolation.level", "read_committed",
            "enable.auto.commit", false,
            "auto.offset.reset", "earliest",
            // How long the partitions of a dead copy wait for another.
            "session.timeout.ms", 6_000,
            "heartbeat.interval.ms", 1_000);
        Map<String, Object> producerConfig = Map.of(
            "bootstrap.servers", bootstrap,
            "transactional.id", transactionalId,
            // How long the open transaction of a dead copy holds up the readers of the output.
            "transaction.timeout.ms", 15_000);

        try (var consumer = new KafkaConsumer<>(consumerConfig, new StringDeserializer(), new StringDeserializer());
             var producer = new KafkaProducer<>(producerConfig, new StringSerializer(), new StringSerializer())) {
            // Fences an earlier copy with this id, and ends its open transaction.
            producer.initTransactions();
            consumer.subscribe(List.of(input));
            while (true) {
                var records = consumer.poll(Duration.ofSeconds(1));
                if (!records.isEmpty()) {
                    copy(records, consumer, producer, output);
                }
            }
        }
    }

    /** One transaction: the new records and the offsets of the old ones are committed together, or not at all. */
    static void copy(ConsumerRecords<String, String> records, Consumer<String, String> consumer,
                     Producer<String, String> producer, String output) {
        producer.beginTransaction();
        try {
            for (var record : records) {
                producer.send(new ProducerRecord<>(output, record.key(), transform(record.value())));
            }
            // With the group's metadata, the broker refuses the offsets of a member that has lost its partitions.
            producer.sendOffsetsToTransaction(records.nextOffsets(), consumer.groupMetadata());
            producer.commitTransaction();
        } catch (ApplicationRecoverableException | TimeoutException fatal) {
            // This producer is fenced, or does not know whether it has committed. The next start finds out.
            throw fatal;
        } catch (KafkaException error) {
            // Throws if the error was fatal after all.
            producer.abortTransaction();
            System.err.println("aborted: " + error);
            for (var partition : records.partitions()) {
                consumer.seek(partition, records.records(partition).get(0).offset());
            }
        }
    }

    static String transform(String value) {
        return value == null ? null : value + " java";
    }
}
