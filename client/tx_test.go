package client_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/server/embedded"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// txFixture is a groupFixture with the targets "state", "sums" and "out".
type txFixture struct {
	*groupFixture
	c *client.Client
}

func testTx(t *testing.T, records int, test func(*testing.T, txFixture)) {
	testGroup(t, records, func(t *testing.T, f *groupFixture) {
		tx := txFixture{f, f.Client()}
		tx.createTargets()
		test(t, tx)
	})
}

func (f txFixture) createTargets() {
	for name, typ := range map[string]string{"state": "cache", "sums": "counter", "out": "log"} {
		_, err := f.c.Admin().CreateTopic(f.t.Context(), name, client.TopicConfig{Type: typ})
		f.expectCode(err, "")
	}
}

var txKey = []byte("k")

// copyRecord adds the effects that expectCopies checks.
func copyRecord(tx *client.Tx, rec record.Record) {
	tx.Add("sums", txKey, 1)
	tx.Append("out", record.Record{Key: rec.Key, Value: rec.Value})
}

// expectCopies checks that exactly the first n records were copied, each once.
func (f txFixture) expectCopies(n int) {
	f.t.Helper()
	if sum, err := f.c.Counter("sums").Get(f.t.Context(), txKey); err != nil || sum != int64(n) {
		f.t.Errorf("sum is %d, %v; want %d", sum, err, n)
	}
	reading, err := f.c.Read(f.t.Context(), "out", client.FromStart())
	f.expectCode(err, "")
	seen := map[int]bool{}
	for rec, err := range reading.All() {
		f.expectCode(err, "")
		i, _ := strconv.Atoi(string(rec.Value))
		if seen[i] || i >= n {
			f.t.Errorf("unexpected copy of record %d", i)
		}
		seen[i] = true
	}
	if len(seen) != n {
		f.t.Errorf("got %d copies, want %d", len(seen), n)
	}
}

func (f txFixture) expectCode(err error, want status.Code) {
	f.t.Helper()
	if status.CodeOf(err) != want {
		f.t.Fatalf("got error %v, want code %q", err, want)
	}
}

// forMinute returns a context that ends after a minute of the bubble's time, when a processing loop is long idle.
func (f txFixture) forMinute() context.Context {
	ctx, cancel := context.WithTimeout(f.t.Context(), time.Minute)
	f.t.Cleanup(cancel)
	return ctx
}

func (f txFixture) join() *client.Member {
	m, err := f.group.Join(f.t.Context())
	f.expectCode(err, "")
	f.t.Cleanup(func() { _ = m.Close() })
	return m
}

func (f txFixture) poll(m *client.Member, n int) []record.Record {
	f.t.Helper()
	recs, err := m.PollMax(f.forMinute(), n)
	f.expectCode(err, "")
	return recs
}

// increment adds one to a number in the cache, with a condition if conditional is set.
func (f txFixture) increment(ctx context.Context, tx *client.Tx, conditional bool) error {
	item, found, err := tx.Get(ctx, f.c.Cache("state"), txKey)
	n, _ := strconv.Atoi(string(item.Value))
	var opts []client.WriteOption
	if conditional && found {
		opts = append(opts, client.IfVersion(item.Version))
	} else if conditional {
		opts = append(opts, client.IfAbsent())
	}
	tx.Put("state", txKey, fmt.Append(nil, n+1), opts...)
	return err
}

func (f txFixture) expectIncrements(n int) {
	f.t.Helper()
	if item, _, err := f.c.Cache("state").Get(f.t.Context(), txKey); err != nil || string(item.Value) != strconv.Itoa(n) {
		f.t.Errorf("value is %q, %v; want %d", item.Value, err, n)
	}
}

func TestQueueProcessAppliesEffectsOnceDespiteFailuresAndRestart(t *testing.T) {
	testTx(t, 20, func(_ *testing.T, f txFixture) {
		var calls atomic.Int64
		err := f.c.Queue("orders", "q").Process(f.forMinute(), func(_ context.Context, job client.Job) error {
			copyRecord(job.Tx, job.Record)
			switch calls.Add(1) {
			case 3:
				return errors.New("failed")
			case 5:
				job.Tx.Put("state", txKey, nil, client.TTL(-1))
			case 10:
				f.Restart()
			}
			return nil
		}, client.ProcessWorkers(4), client.ClaimLease(5*time.Second))
		f.expectCode(err, "")
		f.expectCopies(20)
	})
}

func TestQueueProcessRetriesFailedConditions(t *testing.T) {
	testTx(t, 12, func(_ *testing.T, f txFixture) {
		f.expectCode(f.c.Queue("orders", "q").Process(f.forMinute(), func(ctx context.Context, job client.Job) error {
			copyRecord(job.Tx, job.Record)
			return f.increment(ctx, job.Tx, true)
		}, client.ProcessWorkers(4)), "")
		f.expectCopies(12)
		f.expectIncrements(12)
	})
}

func TestProcessStopsWhenTargetIsMissing(t *testing.T) {
	testTx(t, 3, func(t *testing.T, f txFixture) {
		write := func(tx *client.Tx, rec record.Record) error {
			copyRecord(tx, rec)
			tx.Append("missing", rec)
			return nil
		}
		q := f.c.Queue("orders", "q")
		err := q.Process(f.forMinute(), func(_ context.Context, job client.Job) error { return write(job.Tx, job.Record) })
		if f.expectCode(err, status.TopicNotFound); !strings.Contains(err.Error(), "effect 3 (append)") {
			t.Errorf("error does not name the effect: %v", err)
		}
		if d, err := q.Describe(t.Context()); err != nil || d.Depth != 3 || d.InFlight != 0 {
			t.Errorf("queue is %+v, %v; want 3 jobs without leases", d, err)
		}
		err = f.group.Process(f.forMinute(), func(_ context.Context, rec client.GroupRecord) error { return write(rec.Tx, rec.Record) })
		f.expectCode(err, status.TopicNotFound)
		if recs := f.poll(f.join(), 10); len(recs) != 3 {
			t.Errorf("the group delivered %d records again, want 3", len(recs))
		}
		f.expectCopies(0)
	})
}

func TestQueueCommitWithExpiredLeaseHasNoEffect(t *testing.T) {
	testTx(t, 1, func(t *testing.T, f txFixture) {
		q := f.c.Queue("orders", "q")
		first, err := q.Claim(t.Context(), 1, client.ClaimLease(time.Second))
		f.expectCode(err, "")
		second, err := q.Claim(t.Context(), 1, client.ClaimMaxWait(time.Minute))
		f.expectCode(err, "")
		var tx client.Tx
		copyRecord(&tx, first[0].Record)
		f.expectCode(q.Commit(t.Context(), &tx, first[0].Receipt), status.StaleReceipt)
		f.expectCopies(0)
		f.expectCode(q.Commit(t.Context(), &tx, second[0].Receipt), "")
		f.expectCopies(1)
	})
}

func TestGroupProcessCommitsEffectsBeforeFailedRecord(t *testing.T) {
	testTx(t, 10, func(t *testing.T, f txFixture) {
		failed := errors.New("failed")
		err := f.group.Process(f.forMinute(), func(_ context.Context, rec client.GroupRecord) error {
			if copyRecord(rec.Tx, rec.Record); string(rec.Value) == "6" {
				return failed
			}
			return nil
		})
		if !errors.Is(err, failed) {
			t.Errorf("Process returned %v", err)
		}
		f.expectCopies(6)
		if recs := f.poll(f.join(), 10); len(recs) != 4 {
			t.Errorf("the group delivered %d records again, want 4", len(recs))
		}
	})
}

func TestGroupProcessReadsOwnWrites(t *testing.T) {
	for name, conditional := range map[string]func(i int) bool{
		"no conditions":   func(int) bool { return false },
		"some conditions": func(i int) bool { return i%3 == 1 },
	} {
		t.Run(name, func(t *testing.T) {
			testTx(t, 20, func(_ *testing.T, f txFixture) {
				f.expectCode(f.group.Process(f.forMinute(), func(ctx context.Context, rec client.GroupRecord) error {
					i, _ := strconv.Atoi(string(rec.Value))
					copyRecord(rec.Tx, rec.Record)
					return f.increment(ctx, rec.Tx, conditional(i))
				}), "")
				f.expectCopies(20)
				f.expectIncrements(20)
			})
		})
	}
}

func TestGroupSplitsBatchThatExceedsTransactionLimit(t *testing.T) {
	large := make([]byte, 800<<10)
	write := func(tx *client.Tx, rec record.Record) {
		copyRecord(tx, rec)
		tx.Put("state", txKey, large)
	}
	t.Run("Process", func(t *testing.T) {
		testTx(t, 7, func(_ *testing.T, f txFixture) {
			f.expectCode(f.group.Process(f.forMinute(), func(_ context.Context, rec client.GroupRecord) error {
				write(rec.Tx, rec.Record)
				return nil
			}), "")
			f.expectCopies(7)
		})
	})
	t.Run("Poll", func(t *testing.T) {
		testTx(t, 7, func(_ *testing.T, f txFixture) {
			for m, ctx := f.join(), f.forMinute(); ctx.Err() == nil; {
				recs, err := m.Poll(ctx)
				if ctx.Err() == nil {
					f.expectCode(err, "")
				}
				for _, rec := range recs {
					write(m.Tx(), rec)
				}
			}
			f.expectCopies(7)
		})
	})
}

func TestMemberNeverCommitsRecordsWithoutTheirEffects(t *testing.T) {
	for code, spoil := range map[status.Code]func(txFixture, *client.Tx){
		status.WrongTopicType: func(_ txFixture, tx *client.Tx) { tx.Add("out", txKey, 1) },
		status.ConditionFailed: func(f txFixture, tx *client.Tx) {
			_, err := f.c.Cache("state").Put(f.t.Context(), txKey, nil)
			f.expectCode(err, "")
			tx.Put("state", txKey, nil, client.IfAbsent())
		},
		status.MemberFenced: func(f txFixture, _ *client.Tx) {
			_, err := f.group.Reset(f.t.Context(), client.FromStart())
			f.expectCode(err, "")
		},
	} {
		t.Run(string(code), func(t *testing.T) {
			testTx(t, 4, func(t *testing.T, f txFixture) {
				m := f.join()
				copyRecord(m.Tx(), f.poll(m, 1)[0])
				spoil(f, m.Tx())
				f.expectCode(m.Commit(t.Context()), code)
				f.expectCopies(0)
				for range 2 {
					for _, rec := range f.poll(m, 2) {
						copyRecord(m.Tx(), rec)
					}
				}
				f.expectCode(m.Commit(t.Context()), "")
				f.expectCopies(4)
			})
		})
	}
}

// deafConn closes itself in place of delivering a response while down is set.
type deafConn struct {
	net.Conn
	down *atomic.Bool
}

func (c deafConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if c.down.Load() {
		return 0, errors.Join(io.ErrUnexpectedEOF, c.Close())
	}
	return n, err
}

// A member that never learns that its transaction committed reads the records again. Whatever it commits for them
// next must not apply their effects a second time.
func TestMemberWithUnknownOutcomeAppliesEffectsOnce(t *testing.T) {
	for _, next := range []int{1, 2, 3} {
		synctest.Test(t, func(t *testing.T) {
			store := storage.Config{JournalFileBytes: 1 << 20, BallastReserve: -1}
			broker, err := embedded.Open(node.Config{Dir: "data", FS: vfs.NewMem(), Store: store})
			f := txFixture{groupFixture: &groupFixture{t: t}}
			f.expectCode(err, "")
			t.Cleanup(func() { _ = broker.Close() })
			var down atomic.Bool
			f.c, err = client.Dial(t.Context(), embedded.Addr, client.WithDialer(func(ctx context.Context, _, _ string) (net.Conn, error) {
				nc, err := broker.Dial(ctx)
				return deafConn{nc, &down}, err
			}))
			f.expectCode(err, "")
			t.Cleanup(func() { _ = f.c.Close() })
			f.createTargets()
			_, err = f.c.Admin().CreateTopic(t.Context(), "orders", client.TopicConfig{})
			f.expectCode(err, "")
			_, err = f.c.Produce(t.Context(), "orders", order("k", "0"), order("k", "1"), order("k", "2"), order("k", "3"))
			f.expectCode(err, "")
			f.group = f.c.Group("orders", "billing")

			m := f.join()
			for _, rec := range f.poll(m, 2) {
				copyRecord(m.Tx(), rec)
			}
			down.Store(true)
			short, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			if err := m.Commit(short); status.Lookup(status.CodeOf(err)).Outcome != status.MaybeApplied {
				t.Fatalf("Commit returned %v, want an error that leaves the outcome open", err)
			}
			down.Store(false)
			f.expectCopies(2)
			for ctx := f.forMinute(); ctx.Err() == nil; {
				recs, _ := m.PollMax(ctx, next) // fails only when ctx ends; expectCopies checks the rest
				for _, rec := range recs {
					copyRecord(m.Tx(), rec)
				}
			}
			f.expectCopies(4)
		})
	}
}

func TestMemberMixesTransactionsAndPlainCommits(t *testing.T) {
	testTx(t, 3, func(t *testing.T, f txFixture) {
		m := f.join()
		copyRecord(m.Tx(), f.poll(m, 1)[0])
		f.poll(m, 1)
		f.expectCode(m.Commit(t.Context()), "")
		m.Tx().Add("sums", txKey, 1)
		f.expectCode(m.Commit(t.Context()), status.InvalidArgument) // there are no records to commit it with
		copyRecord(m.Tx(), f.poll(m, 1)[0])
		f.expectCode(m.Close(), "") // discards the last poll and its effects
		f.expectCopies(1)
		if recs := f.poll(f.join(), 10); len(recs) != 1 {
			t.Errorf("the group delivered %d records again, want 1", len(recs))
		}
	})
}

func TestInvalidTransactionHasNoEffect(t *testing.T) {
	testTx(t, 1, func(t *testing.T, f txFixture) {
		f.CreateTopic("weak", client.TopicConfig{Settings: map[string]string{"fsync": "never"}})
		for i, c := range []struct {
			want status.Code
			add  func(tx *client.Tx)
		}{
			{status.TopicNotFound, func(tx *client.Tx) { tx.Delete("missing", txKey) }},
			{status.InvalidName, func(tx *client.Tx) { tx.Delete("a b", txKey) }},
			{status.NotSupported, func(tx *client.Tx) { tx.Append("weak", record.Record{}) }},
			{status.WrongTopicType, func(tx *client.Tx) { tx.Put("sums", txKey, nil) }},
			{status.WrongTopicType, func(tx *client.Tx) { tx.Append("state", record.Record{Key: txKey}) }},
			{status.NoKeyIndex, func(tx *client.Tx) { tx.Append("out", record.Record{Key: txKey}, client.IfAbsent()) }},
			{status.RecordTooLarge, func(tx *client.Tx) { tx.Put("state", txKey, make([]byte, record.MaxValue+1)) }},
			{status.RecordTooLarge, func(tx *client.Tx) { tx.Append("out", record.Record{Headers: make([]record.Header, 65)}) }},
			{status.InvalidArgument, func(tx *client.Tx) { tx.Append("out", record.Record{Time: time.Unix(1<<50, 0)}) }},
			{status.InvalidArgument, func(tx *client.Tx) { tx.Add("sums", txKey, 1, client.MessageID("m")) }},
			{status.InvalidArgument, func(tx *client.Tx) { tx.Put("state", txKey, nil, client.IfVersion("nonsense")) }},
			{status.BatchTooLarge, func(tx *client.Tx) {
				for range 10_000 {
					tx.Add("sums", txKey, 1)
				}
			}},
			{status.NotAtomic, func(tx *client.Tx) {
				tx.Put("state", []byte("a"), nil, client.IfAbsent())
				tx.Put("state", []byte("b"), nil, client.IfAbsent())
			}},
		} {
			var tx client.Tx
			copyRecord(&tx, record.Record{Value: []byte("0")})
			c.add(&tx)
			if _, err := f.c.Commit(t.Context(), &tx, "id"); status.CodeOf(err) != c.want {
				t.Errorf("case %d: got %v, want %s", i, err, c.want)
			}
		}
		f.expectCopies(0)
	})
}
