package kafka

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/status"
)

// fakePartition deduplicates as a range does. Each batch has one record, whose value is its only piece.
type fakePartition struct {
	mu   sync.Mutex
	log  []string
	next map[int64]int32
	// fault returns how an attempt goes. If it is nil, each is evaluated and answered after a millisecond.
	fault                           func(value string) attemptFault
	refusesNumbers                  bool
	attempts, inFlight, maxInFlight int
	delayed                         sync.WaitGroup
}

// attemptFault makes an attempt fail with err. Unless it is lost, it reaches the partition nevertheless, after its delay.
type attemptFault struct {
	err   error
	lost  bool
	delay time.Duration
}

var (
	overloaded  = attemptFault{err: status.New(status.Overloaded, "full"), lost: true}
	answerLost  = attemptFault{err: status.New(status.Unknown, "no response")}
	tooLarge    = attemptFault{err: status.New(status.RecordTooLarge, "too large"), lost: true}
	unavailable = attemptFault{err: status.New(status.Unavailable, "no leader"), lost: true}
)

func (p *fakePartition) Append(b api.KafkaBatch, done func(api.KafkaAppended)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	var f attemptFault
	if p.fault != nil {
		f = p.fault(string(b.Pieces[0]))
	}
	p.attempts, p.inFlight = p.attempts+1, p.inFlight+1
	p.maxInFlight = max(p.maxInFlight, p.inFlight)
	err := f.err
	switch {
	case f.lost:
	case f.delay > 0:
		p.delayed.Go(func() {
			time.Sleep(f.delay)
			p.mu.Lock()
			defer p.mu.Unlock()
			_ = p.store(b)
		})
	case err == nil:
		err = p.store(b)
	default:
		_ = p.store(b)
	}
	time.AfterFunc(time.Millisecond, func() {
		p.mu.Lock()
		p.inFlight--
		p.mu.Unlock()
		done(api.KafkaAppended{Err: err})
	})
}

func (p *fakePartition) store(b api.KafkaBatch) error {
	next, known := p.next[b.ProducerID]
	switch {
	case b.ProducerID < 0:
	case b.Numbered && !known && p.refusesNumbers:
		return status.New(status.LimitReached, "too many producers")
	case known && b.Sequence < next:
		return nil
	case known && b.Sequence > next, !known && b.Pipelined:
		return status.New(status.OutOfOrder, "gap")
	}
	if p.next == nil {
		p.next = map[int64]int32{}
	}
	p.next[b.ProducerID], p.log = b.Sequence+1, append(p.log, string(b.Pieces[0]))
	return nil
}

// burst describes the batches that a client sends on one connection.
type burst struct {
	count, bytes       int
	idempotent, silent bool
}

// send returns the outcome of each batch, and how long they took.
func (c burst) send(t *testing.T, open context.Context, p *fakePartition) (codes []status.Code, took time.Duration) {
	m, start := newMemory(72<<20), time.Now()
	var ls *lanes
	ls = newLanes(open, m, func() { ls.flush() })
	codes = make([]status.Code, c.count)
	var pending sync.WaitGroup
	for i := range c.count {
		b := &laneBatch{records: 1, bytes: c.bytes, silent: c.silent, timeout: 30 * time.Second, target: p}
		b.KafkaBatch = api.KafkaBatch{ProducerID: -1, Pieces: [][]byte{fmt.Appendf(nil, "%d", i)}}
		if c.idempotent {
			b.ProducerID, b.Sequence = 7, int32(i)
		}
		pending.Add(1)
		b.done = func(res api.KafkaAppended) {
			codes[i] = status.CodeOf(res.Err)
			pending.Done()
		}
		err := ls.submit(b)
		if ls.flush(); err != nil {
			b.done(api.KafkaAppended{Err: err})
		}
	}
	pending.Wait()
	took = time.Since(start)
	p.delayed.Wait()
	if ls.close(); m.inUse() != 0 || ls.bytes != 0 {
		t.Errorf("the closed lanes hold %d bytes, and count %d", m.inUse(), ls.bytes)
	}
	return codes, took
}

func wantLog(t *testing.T, p *fakePartition, count int, without ...int) {
	t.Helper()
	var want []string
	for i := range count {
		if !slices.Contains(without, i) {
			want = append(want, fmt.Sprint(i))
		}
	}
	if !slices.Equal(p.log, want) {
		t.Errorf("the partition has %v, want %v", p.log, want)
	}
}

// failing returns a fault function under which one batch always fails.
func failing(value string, f attemptFault) func(string) attemptFault {
	return func(v string) attemptFault {
		if v == value {
			return f
		}
		return attemptFault{}
	}
}

func TestLaneStoresBatchesOnceAndInOrder(t *testing.T) {
	for seed := range uint64(60) {
		synctest.Test(t, func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 0))
			c, p := burst{count: 300, idempotent: seed%3 == 0}, &fakePartition{refusesNumbers: seed%3 == 1}
			faults := []attemptFault{overloaded}
			if !p.refusesNumbers {
				faults = append(faults, answerLost, attemptFault{err: answerLost.err, delay: 30 * time.Millisecond})
			}
			p.fault = func(string) attemptFault {
				if rng.IntN(8) > 0 {
					return attemptFault{}
				}
				return faults[rng.IntN(len(faults))]
			}
			if codes, _ := c.send(t, t.Context(), p); slices.Max(codes) != "" {
				t.Errorf("seed %d: the outcomes are %v", seed, codes)
			}
			wantLog(t, p, c.count)
		})
	}
}

func TestLaneLimitsBatchesInFlight(t *testing.T) {
	for bytes, want := range map[int]int{1: maxLanePieces, 1 << 20: 7, 12 << 20: 1} {
		synctest.Test(t, func(t *testing.T) {
			p := &fakePartition{}
			if (burst{count: 200, bytes: bytes}).send(t, t.Context(), p); p.maxInFlight != want || p.attempts != 200 {
				t.Errorf("batches of %d bytes: %d in flight in %d attempts, want %d in 200", bytes, p.maxInFlight, p.attempts, want)
			}
		})
	}
}

func TestLaneContinuesAfterRejectedBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &fakePartition{fault: failing("2", tooLarge)}
		codes, _ := burst{count: 5}.send(t, t.Context(), p)
		if want := []status.Code{"", "", status.RecordTooLarge, "", ""}; !slices.Equal(codes, want) {
			t.Errorf("the outcomes are %v, want %v", codes, want)
		}
		wantLog(t, p, 5, 2)
	})
}

func TestBatchCannotOvertakeOneThatMustBeRetried(t *testing.T) {
	killed, kill := context.WithCancel(t.Context())
	kill()
	for name, c := range map[string]struct {
		burst
		open  context.Context
		fault attemptFault
		after time.Duration
	}{
		"no leader":              {burst{}, t.Context(), unavailable, 0},
		"no leader, idempotent":  {burst{idempotent: true}, t.Context(), unavailable, 0},
		"no leader, acks=0":      {burst{silent: true}, t.Context(), unavailable, maxLaneTimeout},
		"no quorum":              {burst{}, t.Context(), attemptFault{err: status.New(status.NoQuorum, "no quorum"), lost: true}, quorumTimeout},
		"overloaded":             {burst{}, t.Context(), overloaded, 30 * time.Second},
		"overloaded, and killed": {burst{}, killed, overloaded, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			c.count = 3 * maxLanePieces
			p := &fakePartition{fault: failing("2", c.fault)}
			codes, took := c.send(t, c.open, p)
			if took.Truncate(time.Second) != c.after || codes[1] != "" || codes[2] != status.CodeOf(c.fault.err) {
				t.Errorf("%s: the lane gave up after %v, want %v; the first outcomes are %v", name, took, c.after, codes[:4])
			}
			if later := slices.Compact(codes[3:]); !slices.Equal(later, []status.Code{status.Unavailable}) {
				t.Errorf("%s: the later batches got %v, want an error that clients retry", name, later)
			}
			wantLog(t, p, 2)
		})
	}
}

func TestUnnumberedBatchIsNotResentAfterUnknownOutcome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &fakePartition{refusesNumbers: true, fault: failing("2", answerLost)}
		if codes, _ := (burst{count: 5}).send(t, t.Context(), p); codes[2] != status.Unknown {
			t.Errorf("the outcomes are %v", codes)
		}
		wantLog(t, p, 3)
	})
}

func TestLaneSequenceWrapsLikeKafkas(t *testing.T) {
	if got := advanceSequence(1<<31-2, 5); got != 3 {
		t.Errorf("got %d, want 3", got)
	}
}
