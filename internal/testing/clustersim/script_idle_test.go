//go:build simruntime

package clustersim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
)

const (
	// largeBytes is the size of the large batch that each topic gets.
	largeBytes = 256 << 10
	// maxIdleBytes is the heap that an idle topic with its readers may take on one node, outside the memory shares.
	maxIdleBytes = 24 << 10
)

// TestIdleTopicsKeepNoBatches passes a large batch through topics of each kind and through their readers. No leader, follower
// or coordinator may keep it, or a buffer of its size.
func TestIdleTopicsKeepNoBatches(t *testing.T) {
	profileHeap()
	p := plan{nodes: 3, latency: 100 * time.Microsecond, syncTime: 100 * time.Microsecond, segmentAge: time.Hour, cacheBytes: 4 << 10}
	simulate(t, p, func(w *world) {
		w.useLargeBatches("first") // allocates what brokers need once
		before := w.unaccountedHeap()
		topics := w.useLargeBatches("second")
		expectSmall := func(check string) {
			now := w.unaccountedHeap()
			if each := (now.total() - before.total()) / len(topics) / w.nodes; each > maxIdleBytes {
				w.failf(check, "an idle topic takes %d bytes on each node: %s", each, now.growthSince(before))
			}
		}
		expectSmall("idle-heap")
		for _, m := range w.machines {
			m.terminate(m.proc)
			w.eventually("restart", w.healthy)
		}
		for _, topic := range topics {
			w.eventually("read", func(ctx context.Context) error { _, err := w.admin.Admin().DescribeTopic(ctx, topic); return err })
		}
		expectSmall("idle-heap-after-restart")
	})
}

// TestSplitRangeIsReleased checks that the parent of a split, whose segments remain, keeps neither keys nor message IDs.
func TestSplitRangeIsReleased(t *testing.T) {
	profileHeap()
	scenario(t, func(w *world, n1, _, _ *machine) {
		w.createAt(n1, "t", client.TopicCache, "segment-bytes=1GiB")
		records := make([]record.Record, 5000)
		for i := range records {
			records[i] = record.Record{Key: fmt.Append(nil, i), Value: []byte("v"), Headers: []record.Header{record.MessageID(fmt.Sprint(i))}}
		}
		_, err := w.admin.Produce(w.ctx, "t", records...)
		w.must(err)
		before := w.unaccountedHeap()
		w.must(w.admin.Admin().SplitTopic(w.ctx, "t", nil))
		now := w.unaccountedHeap()
		for _, name := range []string{"keyindex", "producers"} {
			if was, is := before.inPackage(name), now.inPackage(name); is > was*3/2 {
				w.failf("split-heap", "%s takes %d bytes after the split, and %d before: %s", name, is, was, now.growthSince(before))
			}
		}
	})
}

// unaccountedHeap lets all topics become idle, and returns the heap. It has a negative entry for the memory shares.
func (w *world) unaccountedHeap() heapProfile {
	time.Sleep(15 * time.Second)
	heap := w.heapProfile()
	for _, m := range w.machines {
		shares, err := m.memoryInUse()
		w.must(err)
		for share, used := range shares {
			if share != "connections" { // an allowance, not a measurement
				heap["share "+share] -= int(used)
			}
		}
	}
	return heap
}

// useLargeBatches creates topics of each kind, passes a plain or a compressed batch through each, and returns their names.
func (w *world) useLargeBatches(prefix string) (topics []string) {
	c := w.client(prefix)
	defer c.Close()
	for _, compression := range []client.Compression{client.CompressionNone, client.CompressionZstd} {
		for i, kind := range [][]string{{client.TopicLog}, {client.TopicLog, "key-index=true"}, {client.TopicCache}, {client.TopicCounter}} {
			topic := fmt.Sprint(prefix, "-", i, "-", int(compression))
			w.createTopic(topic, kind[0], append(kind[1:], "segment-bytes=1GiB")...)
			w.must(useLargeBatch(w.ctx, c, topic, kind[0], compression))
			topics = append(topics, topic)
		}
	}
	return topics
}

func useLargeBatch(ctx context.Context, c *client.Client, topic, kind string, compression client.Compression) error {
	large := make([]byte, largeBytes)
	for i := range large {
		large[i] = byte(rand.N(4))
	}
	r := record.Record{Key: []byte("k"), Value: large}
	if kind == client.TopicCounter {
		_, err := c.Counter(topic).Add(ctx, r.Key, 1)
		return err
	}
	p := c.NewProducer(topic, client.ProducerCompression(compression))
	if err := errors.Join(p.Send(ctx, r, nil), p.Close(ctx)); err != nil {
		return err
	}
	if kind == client.TopicCache {
		_, _, err := c.Cache(topic).Get(ctx, r.Key)
		if compression == client.CompressionNone {
			_, err = c.Cache(topic).Put(ctx, r.Key, large)
		}
		return err
	}
	_, fetchErr := c.Fetch(ctx, topic, client.FromStart(), client.FilterKey(r.Key))
	m, err := c.Group(topic, "g").Join(ctx, client.StartAt(client.FromStart()))
	if err != nil {
		return err
	}
	_, pollErr := m.Poll(ctx)
	jobs, err := c.Queue(topic, "q").Claim(ctx, 1, client.ClaimMaxWait(5*time.Second))
	if len(jobs) == 0 {
		return fmt.Errorf("no job in %s, error %v", topic, err)
	}
	var tx client.Tx
	tx.Append(topic, record.Record{Key: r.Key, Value: large})
	return errors.Join(fetchErr, pollErr, m.Commit(ctx), m.Close(), c.Queue(topic, "q").Commit(ctx, &tx, jobs[0].Receipt))
}
