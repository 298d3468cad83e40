import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.StringJoiner;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.Producer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Drives Apache Kafka's Java client for the conformance tests. ../clients.js describes the commands. */
final class Driver {
	static final Duration POLL_TIMEOUT = Duration.ofMillis(200);

	private final String brokers;
	private final String topic;

	private Driver(String brokers, String topic) {
		this.brokers = brokers;
		this.topic = topic;
	}

	public static void main(String[] args) throws Exception {
		// A client's own threads would otherwise keep a failed driver running.
		Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
			error.printStackTrace();
			Runtime.getRuntime().halt(1);
		});
		var driver = new Driver(args[1], args[2]);
		switch (args[0]) {
			case "produce" -> driver.produce(args[3]);
			case "each" -> driver.produceEach(args[3]);
			case "consume" -> driver.consume(args[3], Integer.parseInt(args[4]));
			case "transact" -> driver.transact(args[3].equals("commit"));
			case "transform" -> Transformer.run(driver, args[3], args[4], args[5]);
			case "prepare" -> TwoPhaseSink.prepare(driver);
			case "recover" -> TwoPhaseSink.recover(driver, Long.parseLong(args[3]), Short.parseShort(args[4]));
			case "members" -> Member.serve(driver);
			case "admin" -> Administrator.serve(driver);
			default -> throw new IllegalArgumentException("unknown command " + args[0]);
		}
	}

	static Iterable<String> input() {
		return new BufferedReader(new InputStreamReader(System.in, UTF_8)).lines()::iterator;
	}

	static String format(ConsumerRecord<String, String> r) {
		var headers = new StringJoiner(",");
		r.headers().forEach(header -> headers.add(header.key() + "=" + new String(header.value(), UTF_8)));
		return "%d|%d|%s|%s|%s".formatted(r.partition(), r.offset(), r.key(), r.value(), headers);
	}

	String topic() {
		return topic;
	}

	/** Returns these settings together with the brokers' addresses and the login from the environment. */
	Map<String, Object> settings(Map<String, String> own) {
		var env = System.getenv();
		var settings = new HashMap<String, Object>(own);
		settings.put("bootstrap.servers", brokers);
		if (env.containsKey("KAFKA_CA")) {
			settings.put("security.protocol", "SSL");
			settings.put("ssl.truststore.type", "PEM");
			settings.put("ssl.truststore.location", env.get("KAFKA_CA"));
		}
		if (env.containsKey("KAFKA_CERTIFICATE")) {
			settings.put("ssl.keystore.type", "PEM");
			settings.put("ssl.keystore.location", env.get("KAFKA_CERTIFICATE"));
		}
		if (env.containsKey("KAFKA_USER")) {
			var mechanism = env.getOrDefault("KAFKA_MECHANISM", "PLAIN");
			var login = "org.apache.kafka.common.security." + switch (mechanism) {
				case "PLAIN" -> "plain.PlainLoginModule required username=\"%s\" password=\"%s\";";
				case "OAUTHBEARER" -> "oauthbearer.OAuthBearerLoginModule required clientId=\"%s\" clientSecret=\"%s\";";
				default -> "scram.ScramLoginModule required username=\"%s\" password=\"%s\";";
			};
			if (env.containsKey("KAFKA_TOKEN_URL")) {
				settings.put("sasl.oauthbearer.token.endpoint.url", env.get("KAFKA_TOKEN_URL"));
				settings.put("sasl.login.callback.handler.class", "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler");
			}
			settings.put("security.protocol", "SASL_SSL");
			settings.put("sasl.mechanism", mechanism);
			settings.put("sasl.jaas.config", login.formatted(env.get("KAFKA_USER"), env.get("KAFKA_PASSWORD")));
		}
		return settings;
	}

	Consumer<String, String> consumer(String group, Map<String, String> own) {
		var settings = settings(own);
		settings.put("group.id", group);
		settings.put("auto.offset.reset", "earliest");
		return new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
	}

	Producer<String, String> producer(Map<String, String> own) {
		return new KafkaProducer<>(settings(own), new StringSerializer(), new StringSerializer());
	}

	/** Sends KEY|VALUE lines and waits until all are acknowledged. */
	void send(Producer<String, String> producer, String codec, Iterable<String> lines) throws ExecutionException, InterruptedException {
		var results = new ArrayList<Future<?>>();
		for (var line : lines) {
			var fields = line.split("\\|");
			var record = new ProducerRecord<>(topic, fields[0], fields[1]);
			record.headers().add("codec", codec.getBytes(UTF_8));
			results.add(producer.send(record));
		}
		for (var result : results) {
			result.get();
		}
	}

	private void produce(String codec) throws ExecutionException, InterruptedException {
		try (var producer = producer(Map.of("compression.type", codec))) {
			send(producer, codec, input());
		}
	}

	private void produceEach(String codec) throws InterruptedException {
		try (var producer = producer(Map.of("compression.type", codec))) {
			for (var line : input()) {
				try {
					send(producer, codec, List.of(line));
					System.out.println("ok");
				} catch (ExecutionException error) {
					System.out.println(error.getCause());
				}
			}
		}
	}

	private void transact(boolean commit) throws ExecutionException, InterruptedException {
		try (var producer = producer(Map.of("transactional.id", topic))) {
			producer.initTransactions();
			producer.beginTransaction();
			send(producer, "none", input());
			if (commit) {
				producer.commitTransaction();
			} else {
				producer.abortTransaction();
			}
		}
	}

	private void consume(String group, int count) {
		try (var consumer = consumer(group, Map.of())) {
			consumer.subscribe(List.of(topic));
			while (count > 0) {
				for (var record : consumer.poll(POLL_TIMEOUT)) {
					System.out.println(format(record));
					count--;
				}
			}
			consumer.commitSync();
		}
	}
}
