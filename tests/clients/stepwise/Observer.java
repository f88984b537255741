import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.ArrayNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.ListOffsetsOptions;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.common.IsolationLevel;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.requests.AbstractResponse;
import org.apache.kafka.common.requests.RequestHeader;

/** The requests of Stepwise that are no producer's: they make topics, and tell what the brokers hold and what they answered. */
final class Observer {
    private final Admin admin;

    Observer(String bootstrap) {
        admin = Admin.create(Map.<String, Object>of("bootstrap.servers", bootstrap));
    }

    void call(JsonNode request, ObjectNode answer) throws Exception {
        String name = request.path("name").asText();
        switch (request.get("op").asText()) {
            case "brokers" -> answer.put("count", admin.describeCluster().nodes().get().size());
            case "create" -> create(name, request.get("replicas"), request.get("config"));
            case "transaction" -> transaction(name, answer);
            case "ends" -> {
                ends(name, IsolationLevel.READ_COMMITTED, answer.putArray("stable"));
                ends(name, IsolationLevel.READ_UNCOMMITTED, answer.putArray("high"));
            }
            case "committed" -> {
                ArrayNode offsets = answer.putArray("offsets");
                admin.listConsumerGroupOffsets(name).partitionsToOffsetAndMetadata().get().values().forEach(one -> offsets.add(one.offset()));
            }
            case "errors" -> {
                RequestHeader header = RequestHeader.parse(ByteBuffer.wrap(request.get("request").binaryValue()));
                AbstractResponse response = AbstractResponse.parseResponse(ByteBuffer.wrap(request.get("response").binaryValue()), header);
                ArrayNode errors = answer.putArray("errors");
                response.errorCounts().keySet().forEach(error -> errors.add(error.name()));
            }
            default -> answer.put("unsupported", true);
        }
    }

    private void create(String topic, JsonNode replicas, JsonNode config) throws Exception {
        Map<Integer, List<Integer>> assignment = new HashMap<>();
        for (JsonNode brokers : replicas) {
            List<Integer> ids = new ArrayList<>();
            brokers.forEach(id -> ids.add(id.asInt()));
            assignment.put(assignment.size(), ids);
        }
        Map<String, String> settings = new HashMap<>();
        config.properties().forEach(pair -> settings.put(pair.getKey(), pair.getValue().asText()));
        admin.createTopics(List.of(new NewTopic(topic, assignment).configs(settings))).all().get();
    }

    private void transaction(String id, ObjectNode answer) throws Exception {
        var found = admin.describeTransactions(List.of(id)).description(id).get();
        answer.put("coordinator", found.coordinatorId()).put("state", found.state().toString());
        answer.put("producer", found.producerId()).put("epoch", found.producerEpoch());
        found.topicPartitions().stream().map(TopicPartition::toString).sorted().forEach(answer.putArray("partitions")::add);
    }

    private void ends(String topic, IsolationLevel level, ArrayNode offsets) throws Exception {
        int count = admin.describeTopics(List.of(topic)).allTopicNames().get().get(topic).partitions().size();
        Map<TopicPartition, OffsetSpec> wanted = new HashMap<>();
        for (int partition = 0; partition < count; partition++) wanted.put(new TopicPartition(topic, partition), OffsetSpec.latest());
        var found = admin.listOffsets(wanted, new ListOffsetsOptions(level)).all().get();
        for (int partition = 0; partition < count; partition++) offsets.add(found.get(new TopicPartition(topic, partition)).offset());
    }
}
