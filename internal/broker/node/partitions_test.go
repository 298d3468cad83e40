//go:build ci

package node_test

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/logs"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/storage/objstore"
	"github.com/quirelog/quire/internal/testing/faultbucket"
	"github.com/quirelog/quire/internal/testing/pipenet"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// kafkaPiece encodes values as a piece of a Kafka producer's batch. Each value is also its record's key and, after "v", its time.
func kafkaPiece(mark batch.KafkaMark, values ...string) []byte {
	b := batch.NewBuilder(batch.Options{Producer: new(mark.Producer())})
	for i, v := range values {
		micros, _ := strconv.Atoi(v[1:])
		if err := b.AddSequenced(&record.Record{Key: []byte(v), Value: []byte(v), Time: time.UnixMicro(int64(micros))}, uint64(i+1)); err != nil {
			panic(err)
		}
	}
	return b.Finish()
}

// fetchedSize returns the bytes that a Kafka consumer receives for a piece.
func fetchedSize(piece []byte) int {
	h, _ := batch.ParseHeader(piece)
	return (&logreader.PartitionSlice{Batch: piece}).Size(&h)
}

// sequence returns the mark of the one idempotent producer of these tests.
func sequence(n int) batch.KafkaMark {
	return batch.KafkaMark{ID: batch.ProducerID{0x80}, Sequence: uint32(n)}
}

// twoPieces returns the values from..to-1 of that producer, cut after the first two.
func twoPieces(from, to int) [][]byte {
	second := sequence(from + 2)
	second.Continues = true
	return [][]byte{kafkaPiece(sequence(from), numbers(from, from+2)...), kafkaPiece(second, numbers(from+2, to)...)}
}

func partitionOf(t testing.TB, b *node.Broker, topic string, i int32) topics.Partition {
	t.Helper()
	found, err := b.Topics.Lookup(topic)
	if err != nil {
		t.Fatal(err)
	}
	p, err := found.Partition(i)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func appendPieces(p topics.Partition, pieces ...[]byte) (offset int64, err error) {
	done := make(chan struct{})
	p.Append(pieces, func(res leader.Result, e error) {
		offset, err = res.KafkaOffset, e
		close(done)
	})
	<-done
	return offset, err
}

func expectOffset(t *testing.T, want int, p topics.Partition, pieces ...[]byte) {
	t.Helper()
	if got, err := appendPieces(p, pieces...); err != nil || got != int64(want) {
		t.Fatalf("got offset %d and error %v, want offset %d", got, err, want)
	}
}

func fetchOf(p topics.Partition, offset int) logs.PartitionFetch {
	return logs.PartitionFetch{Partition: p, MaxBytes: 1 << 20, PartitionRead: logreader.PartitionRead{Next: int64(offset)}}
}

// fetchedValues returns the values of a fetch, and checks that their offsets are dense from the given one on.
func fetchedValues(t *testing.T, f *logs.PartitionFetch, offset int) (values []string) {
	t.Helper()
	defer f.Release()
	var r batch.Reader
	for _, s := range f.Slices {
		if err := r.Reset(s.Batch); err != nil || s.Offset != int64(offset+len(values)) {
			t.Fatalf("a slice has offset %d, want %d; error %v", s.Offset, offset+len(values), err)
		}
		for r.Skip(s.Skip); r.Next(); {
			values = append(values, string(r.Record().Value))
		}
	}
	return values
}

// readPartition reads to the end on a new connection, one batch at a time.
func readPartition(t *testing.T, p topics.Partition, from int) (values []string, err error) {
	t.Helper()
	var fetcher logs.PartitionFetcher
	for {
		parts := []logs.PartitionFetch{fetchOf(p, from+len(values))}
		if fetcher.Fetch(t.Context(), parts, 1, 1, 0); len(parts[0].Slices) == 0 {
			return values, parts[0].Err
		}
		values = append(values, fetchedValues(t, &parts[0], from+len(values))...)
	}
}

// expectEveryOffset checks that a read from each offset returns the values from there to end.
func expectEveryOffset(t *testing.T, p topics.Partition, start, end int) {
	t.Helper()
	for from := start - 1; from <= end+1; from++ {
		got, err := readPartition(t, p, from)
		if outside := from < start || from > end; outside != (status.CodeOf(err) == status.CursorInvalid) || !outside && err != nil {
			t.Fatalf("a read from offset %d of %d to %d returned %v", from, start, end, err)
		} else if !outside {
			same(t, got, numbers(from, end))
		}
	}
}

func TestOffsetsStayDenseThroughRollsRestartsTrimsAndTiering(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newTieredBroker(t, map[string]string{"partitions": "1"})
		for from := 0; from < 24; from += 6 {
			mark := batch.KafkaMark{ID: batch.ProducerID{0x80, byte(from)}}
			expectOffset(t, from, partitionOf(t, b.Broker, "t", 0), kafkaPiece(mark, numbers(from, from+3)...))
			// Each session adds an internal record in the middle of the segment.
			if _, _, err := b.Topics.Sessions().OpenProducer("t", "named"); err != nil {
				t.Fatal(err)
			}
			produceAll(t, b.Broker, "t", numbers(from+3, from+5))
			expectOffset(t, from+5, partitionOf(t, b.Broker, "t", 0), kafkaPiece(batch.KafkaMark{}, numbers(from+5, from+6)...))
			b.restart()
			expectOffset(t, from, partitionOf(t, b.Broker, "t", 0), kafkaPiece(mark, numbers(from, from+3)...))
		}
		expectEveryOffset(t, partitionOf(t, b.Broker, "t", 0), 0, 24)
		if err := partitionOf(t, b.Broker, "t", 0).Trim(t.Context(), 7); err != nil {
			t.Fatal(err)
		}
		alterT(t, b.Broker, "local-bytes", "1")
		virtual.Sleep(2 * tierSettle)
		if b.restart(); !strings.HasPrefix(segmentStates(t, b.Broker), "rr") {
			t.Fatalf("the segments are %q, want some in the bucket only", segmentStates(t, b.Broker))
		}
		p := partitionOf(t, b.Broker, "t", 0)
		b.injectTier(func(objstore.Op) faultbucket.Fault { return faultbucket.Fault{Kind: objstore.ErrUnavailable} })
		if _, err := readPartition(t, p, 8); status.CodeOf(err) != status.Unavailable {
			t.Fatalf("a read during an outage of the bucket returned %v, want unavailable", err)
		}
		b.bucket.Inject(nil)
		virtual.Sleep(10 * tierSettle)
		expectEveryOffset(t, p, 7, 24)
		for micros, want := range map[ident.Timestamp]int64{0: 7, 12: 12, 15: 17, 24: -1} { // native records have the time 1
			if got, err := p.SeekRecordTime(t.Context(), micros); err != nil || got.Offset != want {
				t.Errorf("time %d has offset %d, want %d; error %v", micros, got.Offset, want, err)
			}
		}
	})
}

func TestKafkaRetriesKeepTheirOffsetsAfterFailover(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		create(t, c.nodes[0].Broker, "t", map[string]string{"partitions": "2"})
		for from := 0; from < 25; from += 5 {
			expectOffset(t, from, partitionOf(t, c.nodes[from%3].Broker, "t", 0), twoPieces(from, from+5)...)
		}
		c.partition(c.nodes[0]) // without a handover, the next leader must replay the batches
		p := partitionOf(t, c.nodes[2].Broker, "t", 0)
		eventually(t, "a retry after the leader was cut off", func() bool { _, err := appendPieces(p, twoPieces(0, 5)...); return err == nil })
		for from := 0; from <= 25; from += 5 {
			expectOffset(t, from, p, twoPieces(from, from+5)...)
		}
		for _, pieces := range [][][]byte{twoPieces(31, 36), {kafkaPiece(sequence(29), "v29", "v30")}} {
			if _, err := appendPieces(p, pieces...); status.CodeOf(err) != status.OutOfOrder {
				t.Errorf("a gap or a partial duplicate returned %v, want out_of_order", err)
			}
		}
		expectEveryOffset(t, p, 0, 30)
	})
}

func TestPiecesOfKafkaBatchStayAdjacent(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		create(t, c.nodes[0].Broker, "t", map[string]string{"partitions": "1", "segment-bytes": "64KiB"})
		const batches, half = 12, 1000 // a segment fills in the middle of some batches
		var writers sync.WaitGroup
		offsets := make([]int64, batches)
		for i := range batches {
			p, values := partitionOf(t, c.nodes[i%3].Broker, "t", 0), numbers(2*half*i, 2*half*(i+1))
			writers.Go(func() {
				var err error
				if offsets[i], err = appendPieces(p, kafkaPiece(batch.KafkaMark{}, values[:half]...), kafkaPiece(batch.KafkaMark{}, values[half:]...)); err != nil {
					t.Error(err)
				}
			})
		}
		writers.Wait()
		got, err := readPartition(t, partitionOf(t, c.nodes[1].Broker, "t", 0), 0)
		if err != nil || len(got) != 2*half*batches || slices.Min(offsets) < 0 {
			t.Fatalf("read %d records, with error %v; the offsets are %v", len(got), err, offsets)
		}
		for i, offset := range offsets {
			same(t, got[offset:offset+2*half], numbers(2*half*i, 2*half*(i+1)))
		}
	})
}

func TestRetryCompletesSeparatedPiecesWithoutOffset(t *testing.T) {
	b := open(t, vfs.NewMem())
	create(t, b, "t", map[string]string{"partitions": "1"})
	p := partitionOf(t, b, "t", 0)
	expectOffset(t, 0, p, twoPieces(0, 4)[0])
	produceAll(t, b, "t", []string{"other"})
	expectOffset(t, -1, p, twoPieces(0, 4)...)
	got, _ := readPartition(t, p, 0)
	same(t, got, []string{"v0", "v1", "other", "v2", "v3"})

	corrupt := twoPieces(4, 8)
	corrupt[1][len(corrupt[1])-1]++
	if _, err := appendPieces(p, corrupt...); status.CodeOf(err) != status.BatchCorrupt || p.CheckOffset(6) == nil {
		t.Errorf("a batch with a corrupt piece returned %v, or was stored in part", err)
	}
	rejected := make(chan error, 1)
	b.Topics.Produce(topics.ProduceRequest{Topic: "t", Batch: twoPieces(4, 8)[0]}, func(_ leader.Result, err error) { rejected <- err })
	if err := <-rejected; status.CodeOf(err) != status.InvalidArgument {
		t.Errorf("a native append with a Kafka mark returned %v, want invalid_argument", err)
	}
}

func TestLaggingNodeConfirmsOffsetsWithLeader(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		create(t, c.nodes[0].Broker, "t", map[string]string{"partitions": "1"})
		led := partitionOf(t, c.nodes[0].Broker, "t", 0)
		expectOffset(t, 0, led, twoPieces(0, 5)...)
		got, err := readPartition(t, partitionOf(t, c.nodes[1].Broker, "t", 0), 3)
		if same(t, got, numbers(3, 5)); err != nil {
			t.Fatal(err)
		}
		c.partition(c.nodes[2])
		if _, err := readPartition(t, partitionOf(t, c.nodes[2].Broker, "t", 0), 3); status.CodeOf(err) != status.Unavailable {
			t.Errorf("a node without contact to the leader returned %v, want unavailable", err)
		}
	})
}

func TestDeposedLeaderReportsNoGapInSequences(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		create(t, c.nodes[0].Broker, "t", map[string]string{"partitions": "1"})
		deposed, other := partitionOf(t, c.nodes[0].Broker, "t", 0), partitionOf(t, c.nodes[1].Broker, "t", 0)
		expectOffset(t, 0, deposed, kafkaPiece(sequence(0), "v0"))
		c.partition(c.nodes[0])
		expectOffset(t, 1, other, kafkaPiece(sequence(1), "v1"))
		if _, err := appendPieces(deposed, kafkaPiece(sequence(2), "v2")); err == nil || status.CodeOf(err) == status.OutOfOrder {
			t.Errorf("the deposed leader returned %v, want an error that makes the producer retry", err)
		}
	})
}

func TestFetchWaitsOnSeveralTopics(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		var parts []logs.PartitionFetch
		for _, topic := range []string{"a", "b"} {
			create(t, c.nodes[0].Broker, topic, map[string]string{"partitions": "2"})
			parts = append(parts, fetchOf(partitionOf(t, c.nodes[1].Broker, topic, 0), 0), fetchOf(partitionOf(t, c.nodes[1].Broker, topic, 1), 0))
		}
		first := kafkaPiece(sequence(0), "v0")
		minBytes := fetchedSize(first) + 1
		var fetching sync.WaitGroup
		began := time.Now()
		fetching.Go(func() { new(logs.PartitionFetcher).Fetch(t.Context(), parts, minBytes, 1<<20, time.Minute) })
		virtual.Sleep(time.Second)
		expectOffset(t, 0, partitionOf(t, c.nodes[0].Broker, "b", 1), first)
		virtual.Sleep(time.Second)
		expectOffset(t, 0, partitionOf(t, c.nodes[0].Broker, "a", 0), kafkaPiece(sequence(0), "v1"))
		if fetching.Wait(); time.Since(began).Round(time.Second) != 2*time.Second {
			t.Errorf("the fetch took %v, but its minimum was reached after 2s", time.Since(began))
		}
		same(t, append(fetchedValues(t, &parts[3], 0), fetchedValues(t, &parts[0], 0)...), numbers(0, 2))
	})
}

func TestFullFetchesServeEveryPartitionInTurn(t *testing.T) {
	b := open(t, vfs.NewMem())
	create(t, b, "t", map[string]string{"partitions": "5"})
	for i := range int32(5) {
		expectOffset(t, 0, partitionOf(t, b, "t", i), twoPieces(0, 4)...)
	}
	var fetcher logs.PartitionFetcher
	served := map[int]int{}
	for range 5 {
		var parts []logs.PartitionFetch
		for i := range int32(5) {
			parts = append(parts, fetchOf(partitionOf(t, b, "t", i), 0))
		}
		fetcher.Fetch(t.Context(), parts, 1, 1, 0)
		for i := range parts {
			served[i] += len(fetchedValues(t, &parts[i], 0))
		}
	}
	if !maps.Equal(served, map[int]int{0: 2, 1: 2, 2: 2, 3: 2, 4: 2}) {
		t.Errorf("the partitions got %v records, want one batch each", served)
	}
}

// startKafkaNodes starts three nodes that advertise a Kafka port. It must be called in a synctest bubble.
func startKafkaNodes(t *testing.T, maintenance time.Duration) *testCluster {
	c := &testCluster{t: t, pipes: pipenet.New(), spread: true, maintenance: maintenance, configure: func(cfg *node.Config) {
		cfg.Cluster.Attributes, _ = catalog.KafkaMain.Register(nil, cfg.Cluster.Name+":9092")
	}}
	c.grow(3)
	virtual.Sleep(2 * time.Second)
	return c
}

func TestPartitionsAreSpreadAndNamedAlikeOnAllNodes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startKafkaNodes(t, time.Second)
		create(t, c.nodes[0].Broker, "t", map[string]string{"partitions": "1000"})
		leaders := func(m *member) map[int32]int {
			cluster, led := m.Roster.KafkaCluster(catalog.KafkaMain), map[int32]int{}
			for _, r := range partitionOf(t, m.Broker, "t", 0).Topic().Info().Partitions() {
				led[cluster.Partition(r).Leader]++
			}
			return led
		}
		led := leaders(c.nodes[0])
		if counts := slices.Sorted(maps.Values(led)); len(counts) != 3 || counts[0] < 330 || !maps.Equal(led, leaders(c.nodes[2])) {
			t.Errorf("the nodes lead %v partitions, or %v according to another node", led, leaders(c.nodes[2]))
		}
		before := c.nodes[1].Roster.KafkaCluster(catalog.KafkaMain)
		_ = c.nodes[1].Close()
		c.start(1)
		if after := c.nodes[1].Roster.KafkaCluster(catalog.KafkaMain); after.Self != before.Self || !slices.Equal(after.Nodes, before.Nodes) {
			t.Errorf("a restart changed the nodes from %v to %v", before.Nodes, after.Nodes)
		}
	})
}

func TestDisconnectedNodeIsNotNamedAsPartitionLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startKafkaNodes(t, 0)
		create(t, c.nodes[0].Broker, "t", map[string]string{"partitions": "6"})
		virtual.Sleep(time.Second)
		other, isolated := c.nodes[0], c.nodes[2]
		id := isolated.Roster.KafkaCluster(catalog.KafkaMain).Self
		ledByIsolated := func(asked *member) (n int) {
			cluster := asked.Roster.KafkaCluster(catalog.KafkaMain)
			for _, r := range partitionOf(t, asked.Broker, "t", 0).Topic().Info().Partitions() {
				if cluster.Partition(r).Leader == id {
					n++
				}
			}
			return n
		}
		before := ledByIsolated(other)
		c.partition(isolated)
		synctest.Wait() // no time passes, so the node still counts as alive
		if after, own := ledByIsolated(other), ledByIsolated(isolated); before == 0 || after != 0 || own != before {
			t.Errorf("the node led %d partitions; now it leads %d according to another node and %d according to itself, want 0 and %[1]d",
				before, after, own)
		}
		if virtual.Sleep(5 * time.Second); ledByIsolated(isolated) > 0 {
			t.Error("the node still names itself, although it knows that it is cut off")
		}
	})
}

func TestDisconnectedNodeIsNotNamedAsGroupCoordinator(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startKafkaNodes(t, 0)
		other, isolated := c.nodes[0], c.nodes[2]
		before, id := other.Roster.KafkaCluster(catalog.KafkaMain), isolated.Roster.KafkaCluster(catalog.KafkaMain).Self
		c.partition(isolated)
		synctest.Wait() // no time passes, so the node still counts as alive
		after, moved := other.Roster.KafkaCluster(catalog.KafkaMain), 0
		for i := range 30 {
			group := fmt.Sprint("group", i)
			was, is := before.Coordinator(group).ID, after.Coordinator(group).ID
			if was == id {
				moved++
			}
			if is == id || was != id && is != was {
				t.Errorf("%s went from node %d to %d, want only the groups of node %d to move", group, was, is, id)
			}
			if got, want := after.ListsGroup(group), was == after.Self; got != want {
				t.Errorf("ListsGroup(%s) = %t, want %t as before", group, got, want)
			}
		}
		if moved == 0 {
			t.Error("the disconnected node coordinated no group")
		}
	})
}

func TestPartitionedTopicIsNeverReshaped(t *testing.T) {
	b, ctx := open(t, vfs.NewMem()), t.Context()
	admin := b.Topics.Admin()
	create(t, b, "t", nil)
	if err := admin.SplitTopic(ctx, "t", nil); err != nil {
		t.Fatal(err)
	}
	produceAll(t, b, "t", numbers(0, 9))
	alterT(t, b, "partitions", "2")
	_, changed := admin.AlterTopic(ctx, "t", map[string]string{"partitions": "0"})
	for _, err := range []error{admin.SplitTopic(ctx, "t", nil), admin.MergeTopic(ctx, "t"), changed} {
		if status.CodeOf(err) != status.InvalidArgument {
			t.Errorf("got %v, want invalid_argument", err)
		}
	}
	first, _ := readPartition(t, partitionOf(t, b, "t", 0), 0)
	second, _ := readPartition(t, partitionOf(t, b, "t", 1), 0)
	same(t, slices.Sorted(slices.Values(append(first, second...))), numbers(0, 9))
}

func TestKeysAreFoundInAnyPartitionAndTrimsAffectOnlyOne(t *testing.T) {
	b := open(t, vfs.NewMem())
	create(t, b, "t", map[string]string{"partitions": "4"})
	expectOffset(t, 0, partitionOf(t, b, "t", 0), twoPieces(0, 8)...)
	expectOffset(t, 0, partitionOf(t, b, "t", 3), kafkaPiece(sequence(0), "w0", "w1"))
	if err := partitionOf(t, b, "t", 3).Trim(t.Context(), -1); err != nil {
		t.Fatal(err)
	}
	if start, end := partitionOf(t, b, "t", 3).Bounds(); start != 2 || end != 2 {
		t.Errorf("the trimmed partition has the offsets %d to %d, want 2 to 2", start, end)
	}
	for _, key := range numbers(0, 8) {
		filter := logreader.Filter{Key: []byte(key)}
		same(t, itemValues(readBackward(t, b, logreader.BackwardRequest{Before: topicEnd, Filter: filter})), []string{key})
	}
}

func TestFullFetchReadsNoFurtherPartitions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := open(t, vfs.NewMem())
		create(t, b, "t", map[string]string{"partitions": "20"})
		var parts []logs.PartitionFetch
		piece := func() []byte { return kafkaPiece(sequence(0), numbers(0, 100)...) }
		for i := range int32(20) {
			expectOffset(t, 0, partitionOf(t, b, "t", i), piece())
			parts = append(parts, fetchOf(partitionOf(t, b, "t", i), 0))
		}
		new(logs.PartitionFetcher).Fetch(t.Context(), parts, 1<<20, fetchedSize(piece())+1, time.Minute)
		served, refused := 0, 0
		for i := range parts {
			if served += len(fetchedValues(t, &parts[i], 0)); parts[i].Full {
				refused++
			}
		}
		if served != 100 || refused != 1 {
			t.Errorf("the fetch has %d records and has dropped %d batches, want 100 and 1", served, refused)
		}
	})
}
