//go:build ci

package node_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

// startWithCache starts the nodes a, b and c with the cache "c".
func (s *site) startWithCache() {
	s.start("a")
	s.joined("a")
	s.join = peers("a")
	s.start("b", "c")
	s.joined("a", "b", "c")
	createKeyed(s.t, s.brokers["a"], "c", catalog.Cache)
	put(s.t, s.brokers["a"], "c", "k", "v")
	virtual.Sleep(time.Second)
}

func firstRange(t *testing.T, b *node.Broker) *topics.Range {
	t.Helper()
	topic, err := b.Topics.Lookup("c")
	if err != nil {
		t.Fatal(err)
	}
	return topic.ActiveRange(0)
}

// A completion may submit the next write, as the write queue does. It must therefore not run under the range lock.
func TestWriteRefusedByPeerLimitCompletesWithoutRangeLock(t *testing.T) {
	inSite(t, func(t *testing.T, s *site) {
		s.startWithCache()
		var lead, follower *node.Broker
		for _, b := range s.brokers {
			if firstRange(t, b).RemoteLeader().IsZero() {
				lead = b
			} else {
				follower = b
			}
		}
		stalled := firstRange(t, lead).LocalReplica()
		stalled.Lock()
		defer stalled.Unlock()
		var once sync.Once
		next := make(chan struct{})
		w := leader.KeyWrite{Topic: "c", Key: []byte("k"), Number: leader.NumberOf(randomProducerID(1), 1, 1, 0)}
		for range 16_385 { // one more than the calls in flight to a node
			follower.Keys.WriteKey(w, func(_ kv.KeyResult, err error) {
				if status.CodeOf(err) == status.Overloaded {
					once.Do(func() { follower.Keys.WriteKey(w, func(kv.KeyResult, error) {}); close(next) })
				}
			})
		}
		<-next
	})
}

func TestKeyBatchWaitsOnceForEachUnavailableRange(t *testing.T) {
	inSite(t, func(t *testing.T, s *site) {
		s.startWithCache()
		b := s.brokers["a"]
		if err := b.Topics.Admin().SplitTopic(t.Context(), "c", nil); err != nil {
			t.Fatal(err)
		}
		s.stop("b", "c")
		virtual.Sleep(10 * time.Second)
		var keys []string
		var ops []leader.KeyWrite
		for i := range 40 {
			keys, ops = append(keys, fmt.Sprint("k", i)), append(ops, leader.KeyWrite{Key: []byte(fmt.Sprint("k", i))})
		}
		began := time.Now()
		if got, took := readBatch(b, keys...), time.Since(began); len(got) != len(keys) || took > 3*topics.LeaderReadTimeout {
			t.Errorf("got %d results of reads after %v", len(got), took)
		}
		began = time.Now()
		for i, out := range writeBatch(b, ops...) {
			if out.Err == nil {
				t.Errorf("write %d succeeded without a majority", i)
			}
		}
		if took := time.Since(began); took > 3*leader.AppendTimeout {
			t.Errorf("the writes took %v", took)
		}
	})
}

// The native protocol passes a delta with any change, and the record of a touch stores it.
func TestCounterTouchAddsItsDelta(t *testing.T) {
	b := open(t, faultfs.New(faultfs.Config{}))
	createKeyed(t, b, "n", catalog.Counter)
	for i, change := range []leader.KeyChange{leader.KeyAdd, leader.KeyTouch, leader.KeyAdd} {
		res, err := write(b, leader.KeyWrite{Topic: "n", Key: []byte("k"), Change: change, Delta: 5})
		if want := int64(5 * (i + 1)); err != nil || res.Sum != want {
			t.Errorf("write %d: got the sum %d and error %v, want %d", i, res.Sum, err, want)
		}
	}
}

// The peer protocol does not distinguish an empty key from none.
func TestEmptyKeyIsForwarded(t *testing.T) {
	inSite(t, func(t *testing.T, s *site) {
		s.startWithCache()
		for name, b := range s.brokers {
			out := writeBatch(b, leader.KeyWrite{Key: []byte{}, Value: []byte(name)})
			if got := readBatch(b, ""); out[0].Err != nil || got[0] != name+" <nil>" {
				t.Errorf("node %s: the write returned %v, and the read %q", name, out[0].Err, got)
			}
		}
		if n := s.logged("failed to update the key index"); n > 0 {
			t.Errorf("the key index failed %d times", n)
		}
	})
}

// Topic.Append skips the sender's check, like a node that has not yet seen a lower max-value-bytes.
func TestOversizedValueFailsOnlyItsOwnOperation(t *testing.T) {
	inSite(t, func(t *testing.T, s *site) {
		s.startWithCache()
		for name, b := range s.brokers {
			topic := firstRange(t, b).Topic()
			large := make([]byte, topic.Info().Settings.MaxValueBytes+1)
			done := make(chan []leader.KeyOutcome, 1)
			group := leader.KeyBatch{
				Ops:    []leader.KeyWrite{{Key: []byte("a")}, {Key: []byte("b"), Value: large}, {Key: []byte("c")}},
				Began:  b.Topics.Elapsed(),
				Submit: topic.Append,
				Done:   func(out []leader.KeyOutcome) { done <- out },
			}
			group.Run()
			if out := <-done; out[0].Err != nil || status.CodeOf(out[1].Err) != status.RecordTooLarge || out[2].Err != nil {
				t.Errorf("node %s: got the errors %v, %v and %v", name, out[0].Err, out[1].Err, out[2].Err)
			}
		}
	})
}
