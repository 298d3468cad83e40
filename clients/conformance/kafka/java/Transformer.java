import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;

/** Transformer is the consume-transform-produce loop of the Java client. ../pipeline.js describes it. */
final class Transformer {
	static void run(Driver driver, String output, String group, String transactionalId) {
		var input = Driver.input().iterator();
		var producer = driver.producer(Map.of("transactional.id", transactionalId, "transaction.timeout.ms", "10000"));
		producer.initTransactions();
		var consumer = driver.consumer(group, Map.of(
			"isolation.level", "read_committed", "enable.auto.commit", "false", "session.timeout.ms", "6000", "heartbeat.interval.ms", "1000"));
		consumer.subscribe(List.of(driver.topic()));
		while (true) {
			var records = consumer.poll(Driver.POLL_TIMEOUT);
			if (records.isEmpty()) {
				continue;
			}
			var offsets = new HashMap<TopicPartition, OffsetAndMetadata>();
			producer.beginTransaction();
			for (var r : records) {
				producer.send(new ProducerRecord<>(output, group + ":" + r.key(), r.value()));
				offsets.put(new TopicPartition(r.topic(), r.partition()), new OffsetAndMetadata(r.offset() + 1));
			}
			producer.flush();
			producer.sendOffsetsToTransaction(offsets, consumer.groupMetadata());
			System.out.println("open");
			input.next();
			producer.commitTransaction();
		}
	}
}
