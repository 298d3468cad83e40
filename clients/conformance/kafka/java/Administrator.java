import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.ConsumerGroupListing;
import org.apache.kafka.clients.admin.NewPartitions;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.admin.RecordsToDelete;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.common.KafkaFuture;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.protocol.Errors;

/** Administrator makes the requests of ../admin.test.js with the admin client. Offsets are those of partition 0. */
record Administrator(Admin admin, String topic) {
	/** Runs the command "admin". */
	static void serve(Driver driver) throws InterruptedException {
		try (var admin = Admin.create(driver.settings(Map.of()))) {
			var administrator = new Administrator(admin, driver.topic());
			for (var line : Driver.input()) {
				try {
					System.out.println(administrator.request(line.split(" ")));
				} catch (ExecutionException error) {
					System.out.println("error " + Errors.forException(error.getCause()).code());
				}
			}
		}
	}

	private Object request(String[] words) throws ExecutionException, InterruptedException {
		var partition = new TopicPartition(topic, 0);
		var resource = new ConfigResource(ConfigResource.Type.TOPIC, topic);
		return switch (words[0]) {
			case "brokers" -> admin.describeCluster().nodes().get().size();
			case "create-topic" -> {
				var request = new NewTopic(topic, Integer.parseInt(words[1]), (short) 1).configs(Map.of(words[2], words[3]));
				yield ok(admin.createTopics(List.of(request)).all());
			}
			case "list-topics" -> sorted(admin.listTopics().names().get().stream());
			case "describe-topic" -> {
				var partitions = admin.describeTopics(List.of(topic)).allTopicNames().get().get(topic).partitions();
				yield sorted(partitions.stream().filter(p -> p.replicas().contains(p.leader())).map(p -> p.partition()));
			}
			case "get-config" -> admin.describeConfigs(List.of(resource)).all().get().get(resource).get(words[1]).value();
			case "set-config" -> {
				Collection<AlterConfigOp> changes = List.of(new AlterConfigOp(new ConfigEntry(words[1], words[2]), AlterConfigOp.OpType.SET));
				yield ok(admin.incrementalAlterConfigs(Map.of(resource, changes)).all());
			}
			case "add-partitions" -> ok(admin.createPartitions(Map.of(topic, NewPartitions.increaseTo(Integer.parseInt(words[1])))).all());
			case "offset" -> {
				var spec = words[1].equals("earliest") ? OffsetSpec.earliest() : OffsetSpec.latest();
				yield admin.listOffsets(Map.of(partition, spec)).partitionResult(partition).get().offset();
			}
			case "delete-records" -> ok(admin.deleteRecords(Map.of(partition, RecordsToDelete.beforeOffset(Long.parseLong(words[1])))).all());
			case "delete-topic" -> ok(admin.deleteTopics(List.of(topic)).all());
			case "list-groups" -> sorted(admin.listConsumerGroups().all().get().stream().map(ConsumerGroupListing::groupId));
			case "describe-group" -> {
				var group = admin.describeConsumerGroups(List.of(words[1])).all().get().get(words[1]);
				yield group.state().name() + ":" + sorted(group.members().stream().map(m -> m.assignment().topicPartitions().size()));
			}
			case "committed" -> admin.listConsumerGroupOffsets(words[1]).partitionsToOffsetAndMetadata().get().get(partition).offset();
			case "commit" -> ok(admin.alterConsumerGroupOffsets(words[1], Map.of(partition, new OffsetAndMetadata(Long.parseLong(words[2])))).all());
			case "delete-group" -> ok(admin.deleteConsumerGroups(List.of(words[1])).all());
			default -> throw new IllegalArgumentException("unknown request " + words[0]);
		};
	}

	private static String ok(KafkaFuture<Void> result) throws ExecutionException, InterruptedException {
		result.get();
		return "ok";
	}

	private static String sorted(Stream<?> values) {
		return values.map(String::valueOf).sorted().collect(Collectors.joining(","));
	}
}
