package coordinator_test

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/broker/coordinator"
	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/testing/testscale"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

// The tests in this file repeat a script with each kind of fault at each of its reads and writes. That reaches every
// window between two writes without a seed. Overlapping faults are the subject of package clustersim.

// faultRun is one run of a script, with at most one fault.
type faultRun struct {
	*cluster
	// late receives the write that finish applies.
	late chan operation
}

// fault is a way in which a write, or a read, goes wrong. inject is an interceptor; see cluster.intercept.
type fault struct {
	name   string
	write  bool
	inject func(faultRun, operation) error
}

// stallTime is long enough for clients to time out and continue with the next coordinator.
const stallTime = 2*forwardTimeout + time.Second

var faults = []fault{
	{"lost response", true, func(_ faultRun, op operation) error {
		op.apply()
		return errLost
	}},
	{"write after the end", true, func(r faultRun, op operation) error {
		r.late <- op
		return errLost
	}},
	{"write during takeover", true, func(r faultRun, op operation) error {
		r.crash()
		<-time.After(103 * time.Millisecond) // just after the client's retry
		op.apply()
		return errLost
	}},
	{"crash before write", true, func(r faultRun, _ operation) error {
		r.crash()
		return errLost
	}},
	{"crash after write", true, func(r faultRun, op operation) error {
		op.apply()
		r.crash()
		return errLost
	}},
	{"deposed before write", true, func(r faultRun, op operation) error {
		r.elect(1)
		<-time.After(stallTime)
		op.apply()
		return nil
	}},
	{"failed read", false, func(faultRun, operation) error { return errLost }},
	{"deposed after read", false, func(r faultRun, op operation) error {
		op.apply()
		r.elect(1)
		<-time.After(stallTime)
		return nil
	}},
}

// withEachFault runs a script once without a fault, to count its operations, and then with each fault at each of them.
// A short test run places each fault once.
func withEachFault(t *testing.T, script func(*testing.T, faultRun)) {
	reads, writes := runWithFault(t, fault{}, 0, script)
	for i, f := range faults {
		count := reads
		if f.write {
			count = writes
		}
		sample := 1 + i*count/len(faults)
		for at := testscale.Pick(sample, 1); at <= testscale.Pick(sample, count) && !t.Failed(); at++ {
			t.Run(fmt.Sprintf("%s/%d", f.name, at), func(t *testing.T) { runWithFault(t, f, at, script) })
		}
	}
}

// runWithFault injects f into the read or write with the given number, counting from 1.
func runWithFault(t *testing.T, f fault, at int, script func(*testing.T, faultRun)) (reads, writes int) {
	counts := map[bool]*atomic.Int64{false: {}, true: {}}
	// These limits make small records and states take the paths with the most writes.
	cfg := coordinator.Config{MaxStored: 1, MinBaseBytes: 1, MaxLine: 2}
	withConfiguredCluster(t, cfg, func(t *testing.T, c *cluster) {
		r := faultRun{c, make(chan operation, 1)}
		c.intercept(func(op operation) error {
			if counts[op.write].Add(1) == int64(at) && op.write == f.write {
				return f.inject(r, op)
			}
			op.apply()
			return nil
		})
		script(t, r)
	})
	return int(counts[false].Load()), int(counts[true].Load())
}

// finish lets stalled and late operations complete, and restarts all nodes so that only the stored state remains.
func (r faultRun) finish() {
	r.heal()
	<-time.After(stallTime + time.Second)
	if len(r.late) > 0 {
		(<-r.late).apply()
	}
	r.crash()
}

func (r faultRun) send(t wire.Type, m wire.Message) {
	r.t.Helper()
	mustRetry[wire.Message](r.cluster, t, m)
}

func TestKeyOrderSurvivesEachFault(t *testing.T) {
	withEachFault(t, func(t *testing.T, r faultRun) {
		r.send(wire.TypeAlterQueueRequest, alterRequest("order", "key"))
		r.produce("t", "a1", "a2", "b1", "a3")
		if err := r.Topics.Admin().SplitTopic(t.Context(), "t", nil); err != nil {
			t.Fatal(err)
		}
		r.produce("t", "a4", "b2")
		if err := r.MergeTopic(t.Context(), "t"); err != nil {
			t.Fatal(err)
		}
		r.produce("t", "a5")
		w, acked, stores := newWorker(r.cluster), map[byte]byte{}, []uint32{1, 2, 0}
		w.process([]string{"a1", "a2", "a3", "a4", "a5", "b1", "b2"}, func(job *quirev1.QueueRecord) bool {
			key, n := job.Value[0], job.Value[1]-'0'
			if n < acked[key] || n > acked[key]+1 {
				t.Fatalf("%s is delivered after the ack of %c%d", job.Value, key, acked[key])
			}
			if len(stores) > 0 {
				_, stores = r.move(stores[0]), stores[1:] // the fault may interrupt the move
			}
			if n == 2 && job.Attempt == 1 {
				w.settle(nack, job)
			} else if w.settle(ack, job) {
				acked[key] = n
			}
			return acked[key] == n
		})
		r.finish()
		w.ackAll()
	})
}

func TestDelaysAndDeadLettersSurviveEachFault(t *testing.T) {
	withEachFault(t, func(t *testing.T, r faultRun) {
		r.send(wire.TypeAlterQueueRequest, alterRequest("order", "key")) // such a queue moves even short delays to the schedule
		w, due := newWorker(r.cluster), time.Now().Add(time.Second)
		r.produce("t", "poison")
		r.produceDelayed(time.Second, "good", "bad")
		w.process([]string{"poison", "good", "bad"}, func(job *quirev1.QueueRecord) bool {
			if string(job.Value) != "poison" && time.Now().Before(due) {
				t.Errorf("%s is delivered %v early", job.Value, time.Until(due))
			}
			if string(job.Value) == "good" {
				return w.settle(ack, job)
			}
			return w.settle(reject, job)
		})
		list := &quirev1.ListDeadLettersRequest{Topic: "t", Queue: "q"}
		redrive := &quirev1.SettleDeadLettersRequest{Topic: "t", Queue: "q", Redrive: true}
		for _, letter := range mustRetry[*quirev1.ListDeadLettersResponse](r.cluster, wire.TypeListDeadLettersRequest, list).Letters {
			redrive.Ids = append(redrive.Ids, letter.Id)
		}
		r.send(wire.TypeSettleDeadLettersRequest, redrive)
		clear(w.settled) // redriven jobs keep their IDs
		w.ackAll("poison", "bad")
		r.finish()
		if letters := r.dead(); len(letters) > 0 || len(r.redrive(redrive)) != 2 {
			t.Errorf("redriven dead letters are back: %v", letters)
		}
		w.ackAll()
	})
}

func TestShardingPauseAndPurgeSurviveEachFault(t *testing.T) {
	withEachFault(t, func(_ *testing.T, r faultRun) {
		w, kept := newWorker(r.cluster), oneEach('a', " kept")
		w.shardQueue()
		r.produceDelayed(time.Hour, "purged")
		r.want(w.claim())
		r.send(wire.TypePauseRequest, &quirev1.PauseRequest{Topic: "t", Queue: "q"})
		r.produce("t", oneEach('a', " purged")...)
		r.want(w.claim())
		purge := &quirev1.ResetQueueRequest{Topic: "t", Queue: "q", Purge: true, Id: 1}
		r.send(wire.TypeResetQueueRequest, purge)
		r.produce("t", kept...)
		r.send(wire.TypeResetQueueRequest, purge) // a late retry
		r.want(w.claim())
		r.send(wire.TypePauseRequest, &quirev1.PauseRequest{Topic: "t", Queue: "q", Resume: true})
		w.ackAll(kept...)
		r.finish()
		w.ackAll()
	})
}

func TestResetSurvivesEachFault(t *testing.T) {
	withEachFault(t, func(_ *testing.T, r faultRun) {
		r.send(wire.TypeAlterQueueRequest, alterRequest("order", "key"))
		r.produce("t", "acked")
		newWorker(r.cluster).ackAll("acked")
		r.produce("t", "leased")
		r.produceDelayed(time.Second, "delayed")
		w := newWorker(r.cluster)
		w.claim()
		r.send(wire.TypeResetQueueRequest, &quirev1.ResetQueueRequest{Topic: "t", Queue: "q", Id: 1})
		w.ackAll("acked", "leased", "delayed")
		r.finish()
		w.ackAll()
	})
}

func TestDeletionOfShardedQueueSurvivesEachFault(t *testing.T) {
	withEachFault(t, func(t *testing.T, r faultRun) {
		w := newWorker(r.cluster)
		r.send(wire.TypeAlterQueueRequest, alterRequest("order", "key"))
		w.shardQueue()
		r.produce("t", oneEach('a', "")...)
		held := slices.Concat(w.claim(), w.claim(), w.claim())
		_, err := retry[wire.Message](r.cluster, wire.TypeDeleteReaderRequest, &quirev1.DeleteReaderRequest{Topic: "t", Queue: "q"})
		if err != nil && status.CodeOf(err) != status.ReaderNotFound {
			t.Fatal(err)
		}
		for _, job := range held {
			if r.confirms(extend, job) {
				t.Errorf("a part of the deleted queue extended the lease of %s", job.Value)
			}
		}
	})
}

func TestGroupRebalanceSurvivesEachFault(t *testing.T) {
	withEachFault(t, func(t *testing.T, r faultRun) {
		r.produce("t", "a", "b", "c")
		first, all := r.assignment(&quirev1.SyncGroupRequest{Member: 1, Join: true})
		second, early := r.assignment(&quirev1.SyncGroupRequest{Member: 2, Join: true})
		if keys := early.KeyRanges(); len(keys) > 0 {
			t.Fatalf("member 2 has %v, which member 1 has not released", keys)
		}
		all.Entries[0].Place.Offset = 2
		r.send(wire.TypeSyncGroupRequest, &quirev1.SyncGroupRequest{Topic: "t", Group: "g", Member: 1, Turn: first.Turn, Cursor: all.Encode()})
		r.send(coord.TypeMoveReader, &peerpb.MoveReaderRequest{Topic: "t", Group: "g", Store: 1})
		first, _ = r.assignment(&quirev1.SyncGroupRequest{Member: 1, Turn: first.Turn})
		_, kept := r.assignment(&quirev1.SyncGroupRequest{Member: 1, Turn: first.Turn})
		r.finish()
		_, moved := r.assignment(&quirev1.SyncGroupRequest{Member: 2, Turn: second.Turn})
		if want := keyspace.Full().Outside(kept.KeyRanges()); len(want) == 0 || !slices.Equal(moved.KeyRanges(), want) {
			t.Errorf("the members have %v and %v, want each key once", kept.KeyRanges(), moved.KeyRanges())
		}
		if want := all.Share(moved.KeyRanges()); moved.Encode() != want.Encode() {
			t.Errorf("member 2 starts at %+v, want the committed %+v", moved, want)
		}
	})
}

// The counter must always equal the sum of the confirmed transactions: a success has its effects at once, and a
// rejection never has any.
func TestTransactionsSurviveEachFault(t *testing.T) {
	withEachFault(t, func(t *testing.T, r faultRun) {
		r.createTargets()
		var sum int64
		commit := func(m *quirev1.CommitRequest, allowed ...status.Code) bool {
			t.Helper()
			_, err := retry[wire.Message](r.cluster, wire.TypeCommitRequest, m)
			if err == nil {
				sum += m.Effects[0].Delta
			} else if !slices.Contains(allowed, status.CodeOf(err)) {
				t.Fatal(err)
			}
			r.wantSum(sum)
			return err == nil
		}
		commit(ifFirst(withMessageID("m", adding(1))))
		commit(ifFirst(withMessageID("n", adding(1000))), status.ConditionFailed)

		r.send(wire.TypeAlterQueueRequest, alterRequest("order", "key"))
		r.produce("t", "a1", "a2")
		r.produceDelayed(time.Second, "b1")
		w := newWorker(r.cluster)
		w.process([]string{"a1", "a2", "b1"}, func(job *quirev1.QueueRecord) bool {
			if string(job.Value) == "a2" && job.Attempt == 1 {
				_ = r.move(1) // the fault may interrupt the move
				return commit(ifFirst(adding(1000, job)), status.StaleReceipt, status.ConditionFailed)
			}
			// Until a new coordinator has read a job from the schedule, it cannot tell whether the job was acknowledged.
			w.settled[job.Id] = commit(adding(10, job), status.StaleReceipt, status.Unknown)
			return w.settled[job.Id]
		})

		joined, _ := r.assignment(&quirev1.SyncGroupRequest{Member: 1, Join: true})
		commit(byMember(memberAt(joined, 1, 2, 1), adding(100)))
		virtual.Sleep(200 * time.Millisecond) // the fault may also hit the deletion of the entry
		r.finish()
		for _, name := range statestore.StateTopics()[:clusterSize] {
			eventually(t, name+" without entries", func() bool {
				left, err := r.store(name).HasEntries(t.Context(), []byte{statestore.EntryKind})
				return err == nil && !left
			})
		}
		w.ackAll()
		r.wantGroup(1, 1)
		r.wantOutcome(withMessageID("m", adding(1)), "repeated")
		r.wantSum(131)
	})
}
