package producers

import (
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/status"
)

// kafkaLog is a partition with one Kafka producer, and one internal record before each batch.
type kafkaLog struct {
	*State
	end   ident.Offset
	users int64
	now   ident.Timestamp
}

func newKafkaLog() *kafkaLog { return &kafkaLog{State: New(1, keyspace.Full())} }

func (l *kafkaLog) send(m batch.KafkaMark, count int) (offset int64, code status.Code) {
	m.ID, l.now = RandomID([16]byte{1}), l.now+1000
	switch v := l.EvaluateKafka(&m, count, l.now); v.Decision {
	case Reject:
		return -1, v.Err.Code
	case Duplicate:
		return v.Results[0].Place.Sum, ""
	}
	offset = l.users
	l.AcceptKafka(&m, count, Place{Epoch: 1, Offset: l.end + 1, AppendTime: l.now, Sum: offset})
	l.end, l.users = l.end+1+ident.Offset(count), l.users+int64(count)
	return offset, ""
}

// failOver replaces the state with one that was recovered from its snapshot.
func (l *kafkaLog) failOver(t *testing.T) {
	next := New(1, keyspace.Full())
	for part := range l.Snapshot(l.now) {
		if err := next.replayPart(part.Value); err != nil {
			t.Fatal(err)
		}
	}
	l.State = next
}

func TestKafkaSequenceRules(t *testing.T) {
	const last = batch.KafkaSequences - 1
	l := newKafkaLog()
	for _, step := range []struct {
		what   string
		mark   batch.KafkaMark
		count  int
		offset int64
		code   status.Code
	}{
		{"a batch that has overtaken the first", batch.KafkaMark{Sequence: last, Continues: true}, 3, -1, status.OutOfOrder},
		{"an unknown producer", batch.KafkaMark{Sequence: last - 2}, 2, 0, ""},
		{"a batch that wraps", batch.KafkaMark{Sequence: last, Continues: true}, 3, 2, ""},
		{"the batch after it", batch.KafkaMark{Sequence: 2}, 1, 5, ""},
		{"a retry from before the wrap", batch.KafkaMark{Sequence: last - 2}, 2, 0, ""},
		{"a retry across the wrap", batch.KafkaMark{Sequence: last}, 3, 2, ""},
		{"a gap", batch.KafkaMark{Sequence: 4}, 1, -1, status.OutOfOrder},
		{"a partial duplicate", batch.KafkaMark{Sequence: 2}, 2, -1, status.OutOfOrder},
		{"a part of an earlier batch", batch.KafkaMark{Sequence: 0}, 1, -1, status.OutOfOrder},
		{"a batch before the first", batch.KafkaMark{Sequence: last - 3}, 1, -1, status.OutOfOrder},
		{"a new epoch that does not start at 0", batch.KafkaMark{Epoch: 1, Sequence: 3}, 1, -1, status.OutOfOrder},
		{"a new epoch", batch.KafkaMark{Epoch: 1}, 1, 6, ""},
		{"an old epoch", batch.KafkaMark{Sequence: 3}, 1, -1, status.ProducerFenced},
	} {
		if offset, code := l.send(step.mark, step.count); offset != step.offset || code != step.code {
			t.Errorf("%s got offset %d and error %q, want %d and %q", step.what, offset, code, step.offset, step.code)
		}
		l.failOver(t)
	}
}

func TestKafkaWindowIsBoundedAndKeepsRecentBatches(t *testing.T) {
	l := newKafkaLog()
	for i := range uint32(1000) {
		l.send(batch.KafkaMark{Sequence: 2 * i}, 2)
		oldest := 2 * (max(i, kafkaWindow-1) - (kafkaWindow - 1))
		if offset, code := l.send(batch.KafkaMark{Sequence: oldest}, 2); offset != int64(oldest) || l.sequenceBytes > 4*kafkaWindowBytes {
			t.Fatalf("after batch %d, a retry of sequence %d got offset %d and error %q; the state has %d bytes", i, oldest, offset, code, l.sequenceBytes)
		}
	}
	if _, code := l.send(batch.KafkaMark{}, 2); code != status.OutOfOrder {
		t.Errorf("a retry that is too old to be recognized got %q, want out_of_order", code)
	}
}

func TestTruncatedKafkaBatchIsAppendedAgain(t *testing.T) {
	l := newKafkaLog()
	l.send(batch.KafkaMark{Sequence: 7}, 2)
	l.send(batch.KafkaMark{Sequence: 9}, 2)
	l.Discard(0)
	l.end, l.users = 100, 100 // other producers have appended since
	if _, code := l.send(batch.KafkaMark{Sequence: 9}, 2); code != status.OutOfOrder {
		t.Errorf("the second batch overtook the first: %q", code)
	}
	if offset, _ := l.send(batch.KafkaMark{Sequence: 7}, 2); offset != 100 {
		t.Errorf("the retry got offset %d, want 100", offset)
	}
}
