import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.CooperativeStickyAssignor;
import org.apache.kafka.common.TopicPartition;

/** Member is a consumer in a group, on a thread of its own. It prints its records and the changes to its assignment. */
final class Member implements ConsumerRebalanceListener {
	private final String name;
	private final Thread thread;
	private volatile boolean stopping;

	private Member(Driver driver, String name, String group, String style) {
		this.name = name;
		Map<String, String> settings = switch (style) {
			case "eager" -> Map.of();
			case "cooperative" -> Map.of("partition.assignment.strategy", CooperativeStickyAssignor.class.getName());
			case "static" -> Map.of("group.instance.id", name);
			case "consumer" -> Map.of("group.protocol", "consumer");
			default -> throw new IllegalArgumentException("unknown style " + style);
		};
		thread = new Thread(() -> consume(driver, group, settings));
	}

	/** Runs the command "members". */
	static void serve(Driver driver) throws InterruptedException {
		var members = new HashMap<String, Member>();
		for (var line : Driver.input()) {
			var words = line.split(" ");
			if (words[0].equals("start")) {
				var member = new Member(driver, words[1], words[2], words[3]);
				members.put(member.name, member);
				member.thread.start();
			} else {
				var member = members.remove(words[1]);
				member.stopping = true;
				member.thread.join();
			}
		}
	}

	private void consume(Driver driver, String group, Map<String, String> settings) {
		try (var consumer = driver.consumer(group, settings)) {
			consumer.subscribe(List.of(driver.topic()), this);
			while (!stopping) {
				consumer.poll(Driver.POLL_TIMEOUT).forEach(record -> print("record", Driver.format(record)));
			}
		}
		print("stopped", "");
	}

	@Override
	public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
		partitions.forEach(p -> print("assigned", p.partition()));
	}

	@Override
	public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
		partitions.forEach(p -> print("revoked", p.partition()));
	}

	private void print(String event, Object detail) {
		System.out.println(name + "|" + event + "|" + detail);
	}
}
