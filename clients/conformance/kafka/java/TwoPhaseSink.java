import java.lang.reflect.Field;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.TransactionState;
import org.apache.kafka.clients.producer.Producer;
import org.apache.kafka.common.utils.ProducerIdAndEpoch;

/**
 * TwoPhaseSink uses a transaction as Flink's Kafka sink does: one process writes it and saves the producer's ID and epoch in a
 * checkpoint, and after a crash another commits it. The transactional ID is the topic's name.
 */
final class TwoPhaseSink {
	private static Producer<String, String> producer(Driver driver) {
		return driver.producer(Map.of("transactional.id", driver.topic(), "transaction.timeout.ms", "3600000")); // Flink's default
	}

	/** Runs the command "prepare": writes the lines of stdin, prints the ID and epoch, and halts with the transaction open. */
	static void prepare(Driver driver) throws Exception {
		var producer = producer(driver);
		producer.initTransactions();
		producer.beginTransaction();
		driver.send(producer, "none", Driver.input());

		var admin = Admin.create(driver.settings(Map.of()));
		var listed = admin.listTransactions().all().get().stream().filter(t -> t.transactionalId().equals(driver.topic())).toList();
		if (listed.size() != 1 || listed.get(0).state() != TransactionState.ONGOING) {
			throw new IllegalStateException("the open transaction is listed as " + listed);
		}
		var open = admin.describeTransactions(List.of(driver.topic())).description(driver.topic()).get();
		for (var partition : admin.describeProducers(open.topicPartitions()).all().get().values()) {
			if (partition.activeProducers().stream().noneMatch(p -> p.producerId() == open.producerId() && p.currentTransactionStartOffset().isPresent())) {
				throw new IllegalStateException("a partition does not report the open transaction: " + partition);
			}
		}
		System.out.println(open.producerId() + " " + open.producerEpoch());
		Runtime.getRuntime().halt(0);
	}

	/** Runs the command "recover". The client has no API for this, because initTransactions would abort the transaction. */
	static void recover(Driver driver, long id, short epoch) throws ReflectiveOperationException {
		try (var producer = producer(driver)) {
			var manager = field(producer, "transactionManager").get(producer);
			synchronized (manager) {
				var state = field(manager, "currentState");
				state.set(manager, Arrays.stream(state.getType().getEnumConstants()).filter(s -> s.toString().equals("IN_TRANSACTION")).findAny().orElseThrow());
				field(manager, "producerIdAndEpoch").set(manager, new ProducerIdAndEpoch(id, epoch));
				field(manager, "transactionStarted").set(manager, true);
			}
			producer.commitTransaction();
		}
	}

	private static Field field(Object owner, String name) throws NoSuchFieldException {
		var field = owner.getClass().getDeclaredField(name);
		field.setAccessible(true);
		return field;
	}
}
