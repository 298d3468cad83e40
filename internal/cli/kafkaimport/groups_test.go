package kafkaimport_test

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/cli/kafkaimport"
	"github.com/quirelog/quire/status"
)

func (w *world) importGroup(im *kafkaimport.Import, name string, into kafkaimport.Groups) (kafkaimport.GroupStatus, error) {
	g, err := w.source.Group(w.Context(), name, []string{"orders"})
	if err != nil {
		return kafkaimport.GroupStatus{}, err
	}
	s, _, err := im.ImportGroup(w.Context(), g, into)
	return s, err
}

func (w *world) kafkaGroups(address string) (kafkaimport.KafkaGroups, error) {
	groups, err := kafkaimport.OpenKafkaGroups(w.endpoint(address), w.source)
	if err == nil {
		w.Cleanup(groups.Close)
	}
	return groups, err
}

func TestKafkaGroupContinuesWhereItStopped(t *testing.T) {
	inWorld(t, func(w *world) {
		aborted := w.kafka(sourceAddress, kgo.TransactionalID("a")) // takes offsets 0 and 1 of partition 0
		w.check(aborted.BeginTransaction())
		w.check(aborted.ProduceSync(w.Context(), kgo.StringRecord("aborted")).FirstErr())
		w.check(aborted.EndTransaction(w.Context(), kgo.TryAbort))
		w.produce(12)
		w.commit("billing", 5, 2, 4)
		im := w.run(config{})
		into, err := w.kafkaGroups(kafkaAddress)
		w.check(err)
		s, err := w.importGroup(im, "billing", into)
		if w.check(err); s.Lag != 3 || s.Repeats != 0 {
			w.Errorf("status %+v", s)
		}
		consumer := w.kafka(kafkaAddress, kgo.ConsumeTopics("orders"), kgo.ConsumerGroup("billing"))
		var got []string
		for _, r := range w.poll(consumer, 3) {
			got = append(got, string(r.Value))
		}
		if slices.Sort(got); fmt.Sprint(got) != "[10 7 9]" {
			w.Errorf("the group received %v", got)
		}

		// Running the command again after the cut-over does not rewind the group.
		im = w.run(config{})
		if s, err := w.importGroup(im, "billing", into); err != nil || !s.Unchanged {
			w.Errorf("status %+v, error %v", s, err)
		}
		w.commit("billing", 6, 4, 4)
		_, err = w.importGroup(im, "billing", into)
		w.wantError(err, status.ConditionFailed, "Quire's Kafka port: it is in use")
	})
}

func TestNativeGroupMissesNoRecord(t *testing.T) {
	inAllModes(t, func(w *world) {
		im := w.run(config{MarkBytes: 1000})
		for i := range 6 {
			if w.elastic && i%2 == 1 {
				w.check(w.quire.Admin().SplitTopic(w.Context(), "orders", nil))
			}
			w.produce(12)
			w.check(im.CatchUp(w.Context()))
		}
		for n, offsets := range [][]int64{{24, 24, 24}, {20, 20, 20}, {24, 24, 23}, {23, 9, 17}, {0, 24, 3}, {5}} {
			name := fmt.Sprint("g", n)
			w.commit(name, offsets...)
			s, err := w.importGroup(im, name, kafkaimport.NativeGroups{})
			w.check(err)
			described, err := w.quire.Group("orders", name).Describe(w.Context())
			w.check(err)
			var processed, repeats int64
			for _, offset := range offsets {
				processed += offset
			}
			records := w.read("orders", client.FromCursor(described.Cursor))
			for _, r := range records {
				if i, _ := strconv.Atoi(string(r.Value)); i%partitions < len(offsets) && int64(i/partitions) < offsets[i%partitions] {
					repeats++
				}
			}
			// The first two groups stopped between two fetches, so even an elastic topic has an exact position for them.
			exact := !w.elastic || n < 2
			if int64(len(records))-repeats != 72-processed || exact && repeats > 0 || s.Lag != uint64(len(records)) || s.Repeats != uint64(repeats) {
				w.Errorf("offsets %v: the group reads %d records, of which %d are repeats; status %+v", offsets, len(records), repeats, s)
			}
		}
	})
}

func TestUnsafeGroupImportsAreRejected(t *testing.T) {
	inWorld(t, func(w *world) {
		w.produce(3)
		im, native := w.run(config{}), kafkaimport.NativeGroups{}
		_, err := w.importGroup(im, "unknown", native)
		w.wantError(err, status.ReaderNotFound, "no committed offsets")

		w.commit("ahead", 2)
		_, err = w.importGroup(im, "ahead", native)
		w.wantError(err, status.ConditionFailed, "which ends at offset 1 at the source")
		w.produce(3)
		open := w.kafka(sourceAddress, kgo.TransactionalID("open"))
		w.check(open.BeginTransaction())
		w.check(open.ProduceSync(w.Context(), kgo.StringRecord("open")).FirstErr())
		w.check(im.CatchUp(w.Context()))
		w.commit("ahead", 3)
		_, err = w.importGroup(im, "ahead", native)
		w.wantError(err, status.ConditionFailed, "wait for open transactions")

		w.poll(w.kafka(sourceAddress, kgo.ConsumeTopics("orders"), kgo.ConsumerGroup("active")), 3)
		_, err = w.importGroup(im, "active", native)
		w.wantError(err, status.ConditionFailed, "the source: it is in use")

		_, err = w.kafkaGroups("127.0.0.1:12")
		w.wantError(err, status.UsageError, "is a broker of the source")
		w.network.Alias("alias:9092", sourceAddress)
		into, err := w.kafkaGroups("alias:9092")
		w.check(err)
		w.commit("idle", 1)
		_, err = w.importGroup(im, "idle", into)
		w.wantError(err, status.UsageError, "leads to another cluster")
	})
}

func TestGroupDeletedInQuireIsImportedAgain(t *testing.T) {
	inWorld(t, func(w *world) {
		w.produce(6)
		w.commit("billing", 1, 1, 1)
		im := w.run(config{})
		port, err := w.kafkaGroups(kafkaAddress)
		w.check(err)
		wantImported := func(unchanged bool) {
			w.Helper()
			for _, into := range []kafkaimport.Groups{port, kafkaimport.NativeGroups{}} {
				if s, err := w.importGroup(im, "billing", into); err != nil || s.Unchanged != unchanged || !unchanged && s.Lag != 3 {
					w.Errorf("status %+v, error %v", s, err)
				}
			}
		}
		wantImported(false)
		wantImported(true)
		w.check(w.quire.Group("orders", "billing").Delete(w.Context()))
		_, err = (&kmsg.DeleteGroupsRequest{Groups: []string{"billing"}}).RequestWith(w.Context(), w.kafka(kafkaAddress))
		w.check(err)
		wantImported(false)
		wantImported(true)
	})
}

func TestRepeatsInElasticTopicAreInProportionToTheLag(t *testing.T) {
	inWorld(t, func(w *world) {
		w.elastic = true
		w.produce(partitions * 2000)
		w.commit("billing", 1800, 1800, 1800)
		var lines []string
		im := w.run(config{GroupProgress: func(line string) { lines = append(lines, line) }})
		s, err := w.importGroup(im, "billing", kafkaimport.NativeGroups{})
		if w.check(err); s.Lag-s.Repeats != 600 || s.Repeats > 3*600 {
			w.Errorf("status %+v", s)
		}
		if len(w.warnings) != 1 || !strings.Contains(w.warnings[0], "let it catch up") || len(lines) != 2 {
			w.Errorf("warnings %q, progress %q", w.warnings, lines)
		}
	})
}
