package kafkaimport_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/cli/kafkaimport"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

type config = kafkaimport.Config

func TestKafkaConsumerSeesTheSourceRecords(t *testing.T) {
	inWorld(t, func(w *world) {
		at := time.UnixMilli(1_500_000_000_123)
		sent := []*kgo.Record{
			{Key: []byte("k"), Value: []byte("v"), Headers: []kgo.RecordHeader{{Key: "a", Value: []byte("1")}, {Key: "a"}, {Key: "b", Value: []byte{}}}},
			{Key: []byte("k")},
			{Key: []byte("k"), Value: []byte{}},
			{Key: []byte{}, Value: []byte("empty key")},
			{Value: []byte("null key")},
			{},
		}
		for _, r := range sent {
			r.Partition, r.Timestamp = 2, at
		}
		w.send(sent...)
		w.run(config{})
		for i, got := range w.poll(w.kafka(kafkaAddress, kgo.ConsumeTopics("orders")), len(sent)) {
			want := sent[i]
			headers := append(want.Headers, kgo.RecordHeader{Key: kafkaimport.OriginHeader, Value: fmt.Append(nil, "2:", i)})
			if diff := cmp.Diff([]any{want.Partition, want.Key, want.Value, headers, at}, []any{got.Partition, got.Key, got.Value, got.Headers, got.Timestamp}); diff != "" {
				w.Errorf("record %d (-want +got):\n%s", i, diff)
			}
		}
	})
}

func TestCopyKeepsCodecAndLargeHeaders(t *testing.T) {
	inWorld(t, func(w *world) {
		trace := kgo.RecordHeader{Key: "trace", Value: []byte(strings.Repeat("\tat A.b\n", record.MaxHeaderBytes))}
		producer := w.kafka(sourceAddress, kgo.ProducerBatchCompression(kgo.Lz4Compression()))
		w.check(producer.ProduceSync(w.Context(), &kgo.Record{Topic: "orders", Headers: []kgo.RecordHeader{trace}}).FirstErr())
		w.run(config{})
		got := w.poll(w.kafka(kafkaAddress, kgo.ConsumeTopics("orders")), 1)[0]
		if got.Attrs.CompressionType() != uint8(kgo.CodecLz4) || !cmp.Equal(got.Headers[0], trace) {
			w.Errorf("the copy has codec %d and a header of %d bytes", got.Attrs.CompressionType(), len(got.Headers[0].Value))
		}
	})
}

func TestCopyKeepsLogAppendTimes(t *testing.T) {
	inWorld(t, func(w *world) {
		// The fake does not assign times, so the source is a topic of Quire.
		_, err := w.quire.Admin().CreateTopic(w.Context(), "orders", client.TopicConfig{Settings: map[string]string{"partitions": "1"}})
		w.check(err)
		w.source, err = kafkaimport.OpenSource(w.endpoint(kafkaAddress))
		w.check(err)
		defer w.source.Close()
		producer := w.kafka(kafkaAddress)
		for range 3 {
			w.check(producer.ProduceSync(w.Context(), &kgo.Record{Topic: "orders"}).FirstErr())
			_, err = w.quire.Admin().AlterTopic(w.Context(), "orders", map[string]string{"kafka-configs": "message.timestamp.type=LogAppendTime"})
			w.check(err)
			<-time.After(time.Second)
		}
		w.run(config{Into: "copy"})
		w.check(producer.ProduceSync(w.Context(), &kgo.Record{Topic: "copy"}).FirstErr())
		got := w.poll(w.kafka(kafkaAddress, kgo.ConsumeTopics("copy")), 4)
		for i, want := range w.poll(w.kafka(kafkaAddress, kgo.ConsumeTopics("orders")), 3) {
			if !got[i].Timestamp.Equal(want.Timestamp) || got[i].Attrs.TimestampType() != int8(min(i, 1)) {
				w.Errorf("record %d has %v of type %d, want %v of type %d", i, got[i].Timestamp, got[i].Attrs.TimestampType(), want.Timestamp, want.Attrs.TimestampType())
			}
		}
		if got[3].Attrs.TimestampType() != 1 {
			w.Error("a new record has kept its producer's time")
		}
	})
}

func TestImportContinuesThroughLeaderMovesAndRestarts(t *testing.T) {
	inAllModes(t, func(w *world) {
		w.produce(40)
		im := w.run(config{})
		w.produce(20)
		w.fake.ShufflePartitionLeaders()
		w.check(im.CatchUp(w.Context()))
		w.produce(5)
		if s := w.run(config{}).Status(); s.Copied != 5 || s.Total != 65 || s.Remaining != 0 {
			w.Errorf("the second run reports %+v", s)
		}
		w.produce(1)
		w.wantError(im.CatchUp(w.Context()), status.ProducerFenced, "another run")
		w.run(config{})
		w.wantCopy("orders")
	})
}

// tap counts the writes to a client's connections, and calls onWrite before each. If that returns true, the client's process
// is dead: this write is stuck in the network until release, and later ones are lost.
type tap struct {
	onWrite func(n int) bool

	mu      sync.Mutex
	writes  int
	release func()
}

type tappedConn struct {
	net.Conn
	tap *tap
}

func (t *tap) client(w *world) *client.Client {
	return w.dial(func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := w.network.Dial(ctx, network, address)
		return &tappedConn{Conn: conn, tap: t}, err
	})
}

func (c *tappedConn) Write(b []byte) (int, error) {
	t := c.tap
	t.mu.Lock()
	t.writes++
	if t.release == nil && t.onWrite(t.writes) {
		late := bytes.Clone(b)
		t.release = sync.OnceFunc(func() {
			_, _ = c.Conn.Write(late)
			time.Sleep(time.Second)
		})
	}
	dead := t.release != nil
	t.mu.Unlock()
	if dead {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

// A run is killed at each of its writes in turn. That write arrives at once, or just before the next run's first round.
func TestKilledImportResumesWithoutDuplicateOrGap(t *testing.T) {
	inAllModes(t, func(w *world) {
		w.produce(12)
		w.write("orders", "-")
		w.produce(12)
		w.write("orders", "-")
		for kill, finished := 2, false; !finished; kill++ {
			for _, late := range []bool{false, true} {
				cfg := config{Into: fmt.Sprint("copy-", kill, "-", late)}
				if w.elastic {
					_, err := w.quire.Admin().CreateTopic(w.Context(), cfg.Into, client.TopicConfig{})
					w.check(err)
					w.check(w.quire.Admin().SplitTopic(w.Context(), cfg.Into, nil))
				}
				ctx, die := context.WithCancel(w.Context())
				first := &tap{onWrite: func(n int) bool {
					if n == kill {
						die()
					}
					return n == kill
				}}
				im, err := w.open(ctx, config{Into: cfg.Into, Client: first.client(w)})
				if err == nil {
					err = im.CatchUp(ctx)
				}
				if finished = ctx.Err() == nil; finished {
					w.check(err)
					first.onWrite = func(int) bool { return false }
					break
				}
				synctest.Wait()
				if !late {
					first.release()
				}
				w.produce(1) // the next run's batches differ from the first's
				im, err = w.open(w.Context(), cfg)
				w.check(err)
				first.release()
				if err = im.CatchUp(w.Context()); w.elastic && status.CodeOf(err) == status.ProducerFenced {
					_, err = w.try(cfg) // the late write was the one that opens the producer
				}
				w.check(err)
				if w.wantCopy(cfg.Into); !w.elastic && !w.renumber {
					w.wantSourceOffsets("orders", cfg.Into, w.produced)
				}
			}
		}
	})
}

func TestOnlyCommittedRecordsAreCopied(t *testing.T) {
	inAllModes(t, func(w *world) {
		begin := func(id, value string) *kgo.Client {
			c := w.kafka(sourceAddress, kgo.TransactionalID(id))
			w.check(c.BeginTransaction())
			w.check(c.ProduceSync(w.Context(), &kgo.Record{Key: []byte("k"), Value: []byte(value)}).FirstErr())
			return c
		}
		w.check(begin("a", "first").EndTransaction(w.Context(), kgo.TryCommit))
		// The last stable offset follows an aborted record, whose marker is beyond it.
		aborted, open := begin("b", "aborted"), begin("c", "second")
		w.check(aborted.EndTransaction(w.Context(), kgo.TryAbort))
		im := w.run(config{})
		if w.wantValues("orders", "map[k:[first]]"); im.Status().Remaining == 0 {
			w.Error("the open transaction is not reported")
		}
		w.check(open.EndTransaction(w.Context(), kgo.TryCommit))
		w.check(im.CatchUp(w.Context()))
		if w.wantValues("orders", "map[k:[first second]]"); im.Status().Remaining != 0 {
			w.Errorf("status %+v after the commit", im.Status())
		}
	})
}

func TestRenumberedCopyOfCompactedSourceKeepsEverything(t *testing.T) {
	inWorld(t, func(w *world) {
		create := kmsg.NewPtrCreateTopicsRequest()
		create.Topics = []kmsg.CreateTopicsRequestTopic{{
			Topic: "users", NumPartitions: 1, ReplicationFactor: 1,
			Configs: []kmsg.CreateTopicsRequestTopicConfig{{Name: "cleanup.policy", Value: new("compact")}},
		}}
		_, err := create.RequestWith(w.Context(), w.producer)
		w.check(err)
		for i, key := range "ababc" {
			w.send(&kgo.Record{Topic: "users", Key: []byte{byte(key)}, Value: fmt.Append(nil, i)})
		}
		w.fake.Compact()
		w.run(config{Topic: "users", Into: "users", Renumber: true})
		w.wantValues("users", "map[a:[2] b:[3] c:[4]]")
		described, err := w.quire.Admin().DescribeTopic(w.Context(), "users")
		if err != nil || described.Settings["retention-age"] != "36500d" || len(w.warnings) != 1 {
			w.Errorf("settings %v, warnings %q, error %v", described.Settings, w.warnings, err)
		}
	})
}

func TestRecordBeyondLimitsIsNamedOrSaved(t *testing.T) {
	inAllModes(t, func(w *world) {
		key := bytes.Repeat([]byte("k"), record.MaxKey+1)
		w.send(&kgo.Record{Partition: 1, Key: key, Value: []byte("v")})
		w.produce(6)
		_, err := w.try(config{})
		w.wantError(err, status.RecordTooLarge, `offset 0 of partition 1 of "orders": its key has 4097 bytes`)

		path := filepath.Join(w.TempDir(), "rejects")
		w.check(os.WriteFile(path, []byte(`{"topic":"ord`), 0o600)) // the end of a killed run
		rejects, err := kafkaimport.OpenRejectFile(path)
		w.check(err)
		defer rejects.Close()
		s := w.run(config{Rejects: rejects}).Status()
		w.wantCopy("orders")
		content, _ := os.ReadFile(path)
		_, line, _ := bytes.Cut(content, []byte("\n"))
		var saved struct{ Key, Value []byte }
		if w.check(json.Unmarshal(line, &saved)); !bytes.Equal(saved.Key, key) || string(saved.Value) != "v" || s.Rejected != 1 {
			w.Errorf("status %+v, saved %.100s", s, line)
		}
	})
}

func TestLargeValueIsCopiedOnceTheLimitIsRaised(t *testing.T) {
	inAllModes(t, func(w *world) {
		w.send(&kgo.Record{Value: make([]byte, 2000)})
		settings := client.TopicSettings{}.MaxValueBytes(1024)
		if !w.elastic {
			settings = settings.Partitions(partitions)
		}
		_, err := w.quire.Admin().CreateTopic(w.Context(), "orders", client.TopicConfig{Settings: settings})
		w.check(err)
		_, err = w.try(config{})
		w.wantError(err, status.RecordTooLarge, "max-value-bytes=1024")
		_, err = w.quire.Admin().AlterTopic(w.Context(), "orders", client.TopicSettings{}.MaxValueBytes(2000))
		if w.check(err); w.run(config{}).Status().Total != 1 {
			w.Error("the record was not copied")
		}
	})
}

func TestRepeatedMessageIDsAreAllCopied(t *testing.T) {
	inAllModes(t, func(w *world) {
		for _, value := range []string{"1", "2"} {
			w.send(&kgo.Record{Key: []byte("k"), Value: []byte(value), Headers: []kgo.RecordHeader{{Key: record.MessageIDHeader, Value: []byte("id")}}})
			w.run(config{})
		}
		w.wantValues("orders", "map[k:[1 2]]")
	})
}

func TestRecordsDeletedAtTheSourceStopTheImport(t *testing.T) {
	inWorld(t, func(w *world) {
		deleteBefore := func(offset int64) {
			req := kmsg.NewPtrDeleteRecordsRequest()
			req.Topics = []kmsg.DeleteRecordsRequestTopic{{Topic: "orders", Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: offset}}}}
			_, err := req.RequestWith(w.Context(), w.producer)
			w.check(err)
		}
		send := func(values ...string) {
			for _, v := range values {
				w.send(kgo.KeyStringRecord("k", v))
			}
		}
		send("0", "1")
		deleteBefore(1) // before the import began, so nothing is missed
		w.run(config{})
		send("2", "3", "4")
		deleteBefore(4)
		_, err := w.try(config{})
		w.wantError(err, status.ConditionFailed, "offsets 2 to 3 of partition 0")
		if s := w.run(config{SkipDeleted: true}).Status(); s.Deleted != 2 || len(w.warnings) != 1 {
			w.Errorf("status %+v, warnings %q", s, w.warnings)
		}
		w.wantValues("orders", "map[k:[1 4]]")
	})
}

func TestOtherWriterStopsTheImportOnlyIfMoreRemains(t *testing.T) {
	inAllModes(t, func(w *world) {
		w.send(kgo.KeyStringRecord("k", "old"))
		w.run(config{})
		_, err := w.quire.Produce(w.Context(), "orders", record.Record{Key: []byte("other"), Value: []byte("new")})
		w.check(err)
		w.run(config{})
		w.send(kgo.KeyStringRecord("k", "late"))
		_, err = w.try(config{})
		w.wantError(err, status.ConditionFailed, "another writer")
		w.run(config{AllowOtherWriters: true})
		w.wantValues("orders", "map[k:[old late] other:[new]]")
	})
}

func TestOtherWriterStopsARunningImport(t *testing.T) {
	inAllModes(t, func(w *world) {
		intrude := func(topic string) {
			_, err := w.quire.Produce(w.Context(), topic, record.Record{Key: []byte("other"), Value: []byte("new")})
			w.check(err)
		}
		w.send(kgo.KeyStringRecord("k", "old"))
		following := w.run(config{})
		intrude("orders")
		w.send(kgo.KeyStringRecord("k", "late"))
		w.wantError(following.CatchUp(w.Context()), status.ConditionFailed, "another writer")
		w.wantValues("orders", "map[k:[old] other:[new]]")

		// A record that arrives during the last round is found afterwards.
		im, err := w.open(w.Context(), config{Into: "second"})
		w.check(err)
		intrude("second")
		w.wantError(im.CatchUp(w.Context()), status.ConditionFailed, "another writer")
	})
}

func TestFencedProducerIsReportedAsAnotherRun(t *testing.T) {
	inWorld(t, func(w *world) {
		w.elastic = true
		im := w.run(config{})
		rival := w.quire.NewProducer("orders", client.ProducerName("quire-import-kafka"))
		w.check(rival.Open(w.Context()))
		w.check(rival.Close(w.Context()))
		w.produce(1)
		w.wantError(im.CatchUp(w.Context()), status.ProducerFenced, "another run of the import has taken over")
	})
}

func TestUnsuitableDestinationIsRejected(t *testing.T) {
	inWorld(t, func(w *world) {
		w.produce(3)
		for name, tt := range map[string]struct {
			cfg  client.TopicConfig
			want string
		}{
			"cache":   {client.TopicConfig{Type: client.TopicCache}, "not a log"},
			"elastic": {client.TopicConfig{}, "needs --elastic"},
			"narrow":  {client.TopicConfig{Settings: client.TopicSettings{}.Partitions(2)}, "it has 2 partitions, and the source has 3"},
			"used":    {client.TopicConfig{Settings: client.TopicSettings{}.Partitions(3)}, "no import to continue"},
		} {
			_, err := w.quire.Admin().CreateTopic(w.Context(), name, tt.cfg)
			w.check(err)
			_, err = w.quire.Produce(w.Context(), name, record.Record{Key: []byte("k"), Value: []byte("v")})
			w.check(err)
			_, err = w.try(config{Into: name})
			w.wantError(err, status.ConditionFailed, tt.want)
		}
		_, err := w.try(config{Topic: "missing", Into: "missing"})
		w.wantError(err, status.TopicNotFound, "at the source")
	})
}

func TestChangedSourceIsDetected(t *testing.T) {
	inAllModes(t, func(w *world) {
		w.produce(3)
		im := w.run(config{})
		grow := kmsg.NewPtrCreatePartitionsRequest()
		grow.Topics = []kmsg.CreatePartitionsRequestTopic{{Topic: "orders", Count: 4}}
		_, err := grow.RequestWith(w.Context(), w.producer)
		w.check(err)
		w.check(w.kafka(sourceAddress).ProduceSync(w.Context(), &kgo.Record{Partition: 3}).FirstErr())
		if err = im.CatchUp(w.Context()); w.renumber {
			w.wantError(err, status.ConditionFailed, "had 3 partitions, and now has 4")
			return
		}
		if w.check(err); im.Status().Total != 4 {
			w.Errorf("the new partition was not copied: %+v", im.Status())
		}

		remove := kmsg.NewPtrDeleteTopicsRequest()
		remove.Topics = []kmsg.DeleteTopicsRequestTopic{{Topic: new("orders")}}
		_, err = remove.RequestWith(w.Context(), w.producer)
		w.check(err)
		create := kmsg.NewPtrCreateTopicsRequest()
		create.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: "orders", NumPartitions: 4, ReplicationFactor: 1}}
		_, err = create.RequestWith(w.Context(), w.producer)
		w.check(err)
		_, err = w.try(config{})
		w.wantError(err, status.ConditionFailed, "deleted and created again")
	})
}
