//go:build ci

package node_test

import (
	"fmt"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/internal/testing/pipenet"
	"github.com/quirelog/quire/status"
)

func writeBatch(b *node.Broker, ops ...leader.KeyWrite) []leader.KeyOutcome {
	done := make(chan struct{})
	w := &kv.WriteBatch{Topic: "c", Ops: ops, Done: func() { close(done) }}
	b.Keys.WriteKeys(w)
	<-done
	return w.Outcomes
}

func readBatch(b *node.Broker, keys ...string) (values []string) {
	done := make(chan struct{})
	r := &kv.ReadBatch{Topic: "c", Done: func() { close(done) }}
	for _, key := range keys {
		r.Keys = append(r.Keys, kv.Lookup{Key: []byte(key)})
	}
	if !b.Keys.ReadKeys(r) {
		<-done
	}
	for _, l := range r.Keys[:r.Read] {
		values = append(values, fmt.Sprintf("%s %v", l.Bytes, l.Err))
	}
	return values
}

func TestKeyBatchesWorkThroughEveryNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &testCluster{t: t, pipes: pipenet.New()}
		c.grow(3)
		var nodes []*node.Broker
		for _, m := range c.nodes {
			nodes = append(nodes, m.Broker)
		}
		createKeyed(t, nodes[0], "c", catalog.Cache)
		for _, m := range nodes {
			eventually(t, "the topic", func() bool {
				_, err := m.Topics.Lookup("c")
				return err == nil
			})
		}
		const rounds, step = 10, 100_000_000
		var clients sync.WaitGroup
		for i := range 2 * len(nodes) {
			clients.Go(func() {
				own := []byte(fmt.Sprint("own", i))
				for round := range rounds {
					out := writeBatch(nodes[i/2],
						leader.KeyWrite{Key: []byte("shared"), Change: leader.KeyIncrement, Delta: step},
						leader.KeyWrite{Key: own, Change: leader.KeyAppend, Value: []byte("x")},
						leader.KeyWrite{Key: own, Condition: keyindex.Condition{IfAbsent: true}},
						leader.KeyWrite{Key: own, Change: leader.KeyGet})
					if out[0].Err != nil || out[1].Sum != int64(round+1) || status.CodeOf(out[2].Err) != status.ConditionFailed || len(out[3].Bytes) != round+1 {
						t.Errorf("client %d, round %d: got %+v", i, round, out)
					}
				}
			})
		}
		clients.Wait()
		want := fmt.Sprint([]string{strconv.Itoa(6*rounds*step) + " <nil>", " <nil>", "xxxxxxxxxx <nil>"})
		for i, m := range nodes {
			if got := fmt.Sprint(readBatch(m, "shared", "missing", "own0")); got != want {
				t.Errorf("node %d: got %s, want %s", i, got, want)
			}
		}
	})
}

func TestKeyBatchLoadsValuesAndKeepsOrderAcrossRanges(t *testing.T) {
	b := open(t, faultfs.New(faultfs.Config{}), func(c *node.Config) { c.ValueCacheBytes = 1 })
	createKeyed(t, b, "c", catalog.Cache)
	if err := b.Topics.Admin().SplitTopic(t.Context(), "c", nil); err != nil {
		t.Fatal(err)
	}
	var ops []leader.KeyWrite
	for i := range 24 {
		ops = append(ops, leader.KeyWrite{Key: []byte(fmt.Sprint("k", i%8)), Change: leader.KeyAppend, Value: []byte("0123456789")})
	}
	for i, out := range writeBatch(b, ops...) {
		if want := 10 * (i/8 + 1); out.Err != nil || out.Sum != int64(want) || out.Stored != want+2 {
			t.Errorf("append %d: got %+v, want the length %d", i, out, want)
		}
	}
}

func TestKeyBatchInAnyOrderKeepsOrderOfEachKey(t *testing.T) {
	b := open(t, faultfs.New(faultfs.Config{}))
	createKeyed(t, b, "c", catalog.Cache)
	if err := b.Topics.Admin().SplitTopic(t.Context(), "c", nil); err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	w := &kv.WriteBatch{Topic: "c", AnyOrder: true, Done: func() { close(done) }}
	for i := range 24 {
		w.Ops = append(w.Ops, leader.KeyWrite{Key: []byte(fmt.Sprint("k", i%8)), Change: leader.KeyIncrement, Delta: int64(i % 8)})
	}
	b.Keys.WriteKeys(w)
	<-done
	for i := range w.Ops {
		if out, want := w.Outcomes[i], i%8*(i/8+1); out.Err != nil || string(out.Bytes) != fmt.Sprint(want) {
			t.Errorf("increment %d: got %+v, want the value %d", i, out, want)
		}
	}
}
