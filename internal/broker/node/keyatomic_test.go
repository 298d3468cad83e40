//go:build ci

package node_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

// atomicPuts returns a group that checks the key "k" and puts a value into n keys.
func atomicPuts(version, value string, n int) []leader.KeyWrite {
	ops := []leader.KeyWrite{{Key: []byte("k"), Change: leader.KeyCheck, Condition: keyindex.Condition{IfVersion: version}, WithNext: true}}
	for i := range n {
		ops = append(ops, leader.KeyWrite{Key: fmt.Append(nil, "k", i), Value: []byte(value), WithNext: i < n-1})
	}
	return ops
}

func runNumbered(t *testing.T, b *node.Broker, number *batch.Producer, ops []leader.KeyWrite) []leader.KeyOutcome {
	done := make(chan []leader.KeyOutcome, 1)
	group := leader.KeyBatch{
		Ops: ops, Number: number, Began: b.Topics.Elapsed(), Submit: firstRange(t, b).Topic().Append,
		Done: func(out []leader.KeyOutcome) { done <- out },
	}
	group.Run()
	return <-done
}

func TestAtomicGroupIsAllOrNothing(t *testing.T) {
	inSite(t, func(t *testing.T, s *site) {
		s.startWithCache()
		const keys = leader.MaxKeyOps + 1 // more operations and bytes than an ordinary batch takes
		expect := func(b *node.Broker, what string, out []leader.KeyOutcome, want status.Code, value string) {
			t.Helper()
			if i := slices.IndexFunc(out, func(o leader.KeyOutcome) bool { return status.CodeOf(o.Err) != want }); i >= 0 || len(out) != keys+1 {
				t.Errorf("%s: got %d outcomes, of which number %d is not %q", what, len(out), i, want)
			}
			if got := readBatch(b, "k0", fmt.Sprint("k", keys-1)); got[0] != value+" <nil>" || got[1] != got[0] {
				t.Errorf("%s: the keys have %.20q, want %.20q", what, got, value)
			}
		}
		success, value := status.CodeOf(nil), ""
		for i, name := range []string{"a", "b", "c"} {
			b, number := s.brokers[name], leader.NumberOf(randomProducerID(i+1), 1, 1, 0)
			version := writeBatch(b, leader.KeyWrite{Key: []byte("k")})[0].Version.String()
			value = strings.Repeat(name, 100)
			expect(b, "first attempt", runNumbered(t, b, number, atomicPuts(version, value, keys)), success, value)
			writeBatch(b, leader.KeyWrite{Key: []byte("k")})
			expect(b, "retry", runNumbered(t, b, number, atomicPuts(version, value, keys)), success, value)
			out := writeBatch(b, atomicPuts(version, "stale", keys)...)
			if expect(b, "old version", out, status.ConditionFailed, value); out[0].Err != leader.ErrKeyChanged {
				t.Errorf("the failed check has the outcome %v", out[0].Err)
			}
			tooLong := atomicPuts("", "invalid", keys)
			tooLong[keys].Key = make([]byte, 5000)
			expect(b, "invalid key", writeBatch(b, tooLong...), status.RecordTooLarge, value)
		}
		b := s.brokers["a"]
		if err := b.Topics.Admin().SplitTopic(t.Context(), "c", nil); err != nil {
			t.Fatal(err)
		}
		expect(b, "two ranges", writeBatch(b, atomicPuts("", "split", keys)...), status.NotAtomic, value)
		retry := runNumbered(t, b, leader.NumberOf(randomProducerID(3), 1, 1, 0), atomicPuts("", value, keys))
		expect(b, "retry after a split", retry, success, value)
	})
}
