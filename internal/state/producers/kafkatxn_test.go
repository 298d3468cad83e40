package producers

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/state/kafkatxn"
	"github.com/quirelog/quire/status"
)

// step logs and commits a step of producer n, and returns the code of its rejection. Producer 0 is the one of send.
func (l *kafkaLog) step(n int, number uint64, s kafkatxn.Step) status.Code {
	txn := kafkatxn.Txn{Name: kafkatxn.Name{ID: strings.Repeat("x", 200)}, Producer: int64(n), Number: number}
	step := &kafkatxn.PartitionStep{ID: RandomID([16]byte{1, byte(n), byte(n >> 8)}), Txn: txn, Step: s}
	if v := l.EvaluateStep(step); v.Decision == Reject {
		return v.Err.Code
	}
	l.AcceptStep(step, l.end, l.now)
	l.end, l.now = l.end+1, l.now+1
	l.Txns.Commit(l.end)
	return ""
}

func TestOpenTransactionsAreLimitedAndSurviveInLargeSnapshot(t *testing.T) {
	l := newKafkaLog()
	for n := range kafkatxn.MaxOpen {
		l.step(n, 1, kafkatxn.Begin)
	}
	before := l.Txns.Encode()
	if l.failOver(t); len(before) < 2*partSize || !bytes.Equal(l.Txns.Encode(), before) {
		t.Fatalf("a snapshot of %d bytes has changed the transactions", len(before))
	}
	const other = kafkatxn.MaxOpen
	got := [...]status.Code{
		l.step(other, 1, kafkatxn.Begin), l.step(0, 1, kafkatxn.Begin), l.step(other, 1, kafkatxn.Abort), l.step(0, 1, kafkatxn.Commit), l.step(other, 2, kafkatxn.Begin),
	}
	if got != [5]status.Code{status.LimitReached} {
		t.Errorf("got %q, want only the new begin at the limit rejected", got)
	}
}

func TestBeginsWaitForSpansToGo(t *testing.T) {
	l := newKafkaLog()
	spans := make([]kafkatxn.Span, kafkatxn.MaxSpans-1)
	for i := range spans {
		spans[i].First, spans[i].End = int64(i), int64(i+1)
	}
	var err error
	if l.Txns, err = kafkatxn.DecodePartition(kafkatxn.NewSpans(spans).Append([]byte{1, 0})); err != nil {
		t.Fatal(err)
	}
	l.step(0, 1, kafkatxn.Begin)
	l.step(1, 1, kafkatxn.Begin)
	l.send(batch.KafkaMark{Transactional: true}, 1)
	l.step(0, 1, kafkatxn.Abort)
	if begin, marker := l.step(0, 2, kafkatxn.Begin), l.step(1, 1, kafkatxn.Commit); begin != status.Overloaded || marker != "" {
		t.Errorf("a begin got %q and a marker %q, want only the begin to wait", begin, marker)
	}
	if l.ForgetSpans(func(s kafkatxn.Span) bool { return s.First == 5 }); l.step(0, 2, kafkatxn.Begin) != "" {
		t.Error("a begin waits below the limit")
	}
}

func TestTransactionsAreChargedUntilTheyExpire(t *testing.T) {
	s, account := newLimited(100 << 10)
	l, open := &kafkaLog{State: s}, 0
	for l.step(open, 1, kafkatxn.Begin) == "" {
		open++
	}
	if open < MinProducers || open*200 > 100<<10 {
		t.Fatalf("%d transactions with names of 200 bytes fit in 100 KiB", open)
	}
	for n := range open {
		l.step(n, 1, kafkatxn.Commit)
	}
	if l.DropIdle(l.now.Add(CrowdedLifetime)); account.fixed != 0 || !l.Empty() {
		t.Errorf("%d bytes are still charged", account.fixed)
	}
}

func TestSmallSnapshotWithTransactionsIsOneBatch(t *testing.T) {
	l := newKafkaLog()
	l.step(0, 1, kafkatxn.Begin)
	for records := range l.Checkpoint(l.now) {
		if len(records) != 2 {
			t.Fatalf("a batch has %d parts, want both", len(records))
		}
		last := records[1].Value
		for _, damaged := range [][]byte{last[:3], last[:len(last)-1], append([]byte{version, lastPart | txnsPart, 0}, last[3:]...)} {
			next := newKafkaLog()
			if err := next.replayPart(records[0].Value); err != nil || next.Complete() || !errors.Is(next.replayPart(damaged), ErrCorrupt) {
				t.Errorf("the snapshot is complete without its transactions, or with %x; error %v", damaged, err)
			}
		}
	}
}
