import java.io.IOException;
import java.io.OutputStream;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.Materialized;

/**
 * WordCount is a Kafka Streams program that counts the words of one topic into another, with a repartition topic and a
 * RocksDB store. It runs until stdin ends, and exits with status 1 if Streams fails.
 *
 * <p>Its arguments are BROKERS APPLICATION INPUT OUTPUT STATE_DIRECTORY INSTANCE, and then any settings as NAME=VALUE.
 */
final class WordCount {
	public static void main(String[] args) throws IOException {
		var builder = new StreamsBuilder();
		builder.<String, String>stream(args[2])
			.flatMapValues(line -> List.of(line.split(" ")))
			.groupBy((key, word) -> word)
			.count(Materialized.as("counts"))
			.toStream()
			.mapValues(count -> count.toString())
			.to(args[3]);

		var settings = new Properties();
		settings.put("bootstrap.servers", args[0]);
		settings.put("application.id", args[1]);
		settings.put("state.dir", args[4]);
		settings.put("default.key.serde", Serdes.StringSerde.class);
		settings.put("default.value.serde", Serdes.StringSerde.class);
		// These only shorten the test. Streams emits counts and purges every 30 s, and only a static member can leave its
		// group when it closes, instead of holding its partitions for another 45 s.
		settings.put("commit.interval.ms", 200);
		settings.put("repartition.purge.interval.ms", 200);
		settings.put("group.instance.id", args[5]);
		for (var setting : List.of(args).subList(6, args.length)) {
			settings.put(setting.split("=")[0], setting.split("=")[1]);
		}

		var streams = new KafkaStreams(builder.build(), settings);
		streams.setUncaughtExceptionHandler(error -> {
			error.printStackTrace();
			return StreamThreadExceptionResponse.SHUTDOWN_CLIENT;
		});
		streams.setStateListener((state, previous) -> {
			if (state == KafkaStreams.State.ERROR) {
				Runtime.getRuntime().halt(1);
			}
		});
		streams.start();
		System.in.transferTo(OutputStream.nullOutputStream());
		streams.close(new KafkaStreams.CloseOptions().leaveGroup(true));
	}
}
