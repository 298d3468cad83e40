//go:build simruntime

package clustersim

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/logs"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// TestKafkaRetriesKeepOffsetsThroughFailovers lets idempotent producers write batches of several pieces to one partition, through
// all brokers, while its leaders lose power or their connections. Each record must be in the log once, in its producer's order,
// and at the offset that was acknowledged.
func TestKafkaRetriesKeepOffsetsThroughFailovers(t *testing.T) {
	scenario(t, func(w *world, n1, _, _ *machine) {
		w.createAt(n1, "t", client.TopicLog, "partitions=1", "segment-bytes=64KiB")
		var writing sync.WaitGroup
		var stop atomic.Bool
		writers := make([]partitionWriter, 3)
		for i := range writers {
			writers[i] = partitionWriter{w: w, id: i}
			writing.Go(func() {
				for !stop.Load() {
					writers[i].write()
				}
			})
		}
		for round := range 6 {
			time.Sleep(100*time.Millisecond + time.Duration(round)*700*time.Microsecond)
			if round%2 == 0 {
				w.net.reset(func(*conn) bool { return true })
				time.Sleep(2 * time.Second)
				continue
			}
			m := w.partitionLeader()
			m.held++
			m.kill(true)
			time.Sleep(4 * time.Second)
			m.held--
			m.start()
			time.Sleep(3 * time.Second)
		}
		stop.Store(true)
		writing.Wait()
		stored := w.readPartition(n1)
		next, retried := make([]int, len(writers)), 0
		for offset, value := range stored {
			var id, sequence int
			_, _ = fmt.Sscan(value, &id, &sequence)
			acked := writers[id].offsets[sequence/batchRecords]
			if acked >= 0 {
				acked += int64(sequence % batchRecords)
			}
			if sequence != next[id] || acked >= 0 && acked != int64(offset) {
				w.failf("kafka-offsets", "offset %d has record %q, which was acknowledged at %d; want sequence %d", offset, value, acked, next[id])
			}
			next[id]++
		}
		for i := range writers {
			if retried += writers[i].retries; next[i] != writers[i].sequence {
				w.failf("kafka-offsets", "producer %d has %d records in the log, want %d", i, next[i], writers[i].sequence)
			}
		}
		if retried == 0 {
			w.failf("kafka-offsets", "no batch was retried")
		}
	})
}

// partitionWriter is an idempotent Kafka producer of the topic "t".
type partitionWriter struct {
	w                     *world
	id, sequence, retries int
	// offsets holds the acknowledged offsets of the batches, or -1 if a failover separated the pieces.
	offsets []int64
}

const batchRecords, pieceRecords = 6, 2

func (p *partitionWriter) value(i int) string { return fmt.Sprintf("%d %-100d", p.id, p.sequence+i) }

func (p *partitionWriter) pieces() (list [][]byte) {
	for i := 0; i < batchRecords; i += pieceRecords {
		mark := batch.KafkaMark{ID: batch.ProducerID{0x80, byte(p.id)}, Sequence: uint32(p.sequence + i), Continues: i > 0}
		b := batch.NewBuilder(batch.Options{Producer: new(mark.Producer())})
		for k := range pieceRecords {
			p.w.must(b.AddSequenced(&record.Record{Key: []byte("k"), Value: []byte(p.value(i + k)), Time: time.Now()}, uint64(k+1)))
		}
		list = append(list, b.Finish())
	}
	return list
}

// write sends one batch to one broker after another, until it is acknowledged.
func (p *partitionWriter) write() {
	for attempt := p.id; ; attempt, p.retries = attempt+1, p.retries+1 {
		time.Sleep(15 * time.Millisecond)
		m := p.w.machines[attempt%len(p.w.machines)]
		partition, ok := firstPartition(m)
		if !ok {
			continue
		}
		offset, done := int64(0), make(chan error, 1)
		partition.Append(p.pieces(), func(res leader.Result, err error) {
			offset = res.KafkaOffset
			done <- err
		})
		if err := <-done; status.CodeOf(err) == status.OutOfOrder {
			p.w.failf("kafka-offsets", "sequence %d of producer %d was rejected: %v", p.sequence, p.id, err)
			return
		} else if err != nil {
			continue
		}
		p.offsets, p.sequence = append(p.offsets, offset), p.sequence+batchRecords
		return
	}
}

func firstPartition(m *machine) (p topics.Partition, ok bool) {
	b := m.running()
	if b == nil {
		return p, false
	}
	t, err := b.Topics.Lookup("t")
	if err == nil {
		p, err = t.Partition(0)
	}
	return p, err == nil
}

func (w *world) partitionLeader() *machine {
	p, _ := firstPartition(w.machines[0])
	name := w.machines[0].nameOf(p.Range().Owner.Store)
	return w.machines[slices.IndexFunc(w.machines, func(m *machine) bool { return m.name == name })]
}

// readPartition returns the values of the topic "t" by offset.
func (w *world) readPartition(m *machine) (values []string) {
	p, _ := firstPartition(m)
	var fetcher logs.PartitionFetcher
	for {
		parts := []logs.PartitionFetch{{Partition: p, MaxBytes: 1 << 20, PartitionRead: logreader.PartitionRead{Next: int64(len(values))}}}
		fetcher.Fetch(w.ctx, parts, 1, 1<<20, 0)
		if w.must(parts[0].Err); len(parts[0].Slices) == 0 {
			return values
		}
		for _, s := range parts[0].Slices {
			var r batch.Reader
			if w.must(r.Reset(s.Batch)); s.Offset != int64(len(values)) {
				w.failf("kafka-offsets", "a batch has offset %d after %d records", s.Offset, len(values))
			}
			for r.Next() {
				values = append(values, string(r.Record().Value))
			}
		}
		parts[0].Release()
	}
}
