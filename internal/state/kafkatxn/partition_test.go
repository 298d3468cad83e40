package kafkatxn

import (
	"bytes"
	"os"
	"slices"
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
)

func examplePartitionStep(n int, s Step) *PartitionStep {
	return &PartitionStep{batch.ProducerID{0x80, byte(n), byte(n >> 8)}, Txn{Name{"t", "me", "job"}, int64(n), 3, 4, 5}, s}
}

// examplePartition has an aborted transaction of producer 1 at the offsets 10 to 12, and an open one of producer 2 at 12 to 15.
func examplePartition() *Partition {
	x, first, second := &Partition{}, examplePartitionStep(1, Begin), examplePartitionStep(2, Begin)
	x.Apply(first, 0, 6)
	x.Apply(second, 1, 7)
	x.Write(first.ID, 10, 12, 2)
	x.Write(second.ID, 12, 15, 4)
	x.Apply(examplePartitionStep(1, Abort), 7, 8)
	return x
}

func TestPartitionMatchesGoldenFiles(t *testing.T) {
	for file, got := range map[string][]byte{"v1-step.bin": examplePartitionStep(1, Begin).Encode(), "v1-partition.bin": examplePartition().Encode()} {
		if want, err := os.ReadFile("testdata/" + file); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%s: got %x, want %x (%v)", file, got, want, err)
		}
		for n := range got {
			_, err := DecodePartition(got[:n])
			if file == "v1-step.bin" {
				_, err = DecodePartitionStep(got[:n])
			}
			if err == nil {
				t.Errorf("the first %d bytes of %s were accepted", n, file)
			}
		}
	}
}

func FuzzPartitionEncodings(f *testing.F) {
	f.Add(examplePartition().Encode())
	f.Add(examplePartitionStep(1, Begin).Encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		if s, err := DecodePartitionStep(b); err == nil && !bytes.Equal(s.Encode(), b) {
			t.Errorf("the step is encoded again as %x", s.Encode())
		}
		if x, err := DecodePartition(b); err == nil && !bytes.Equal(x.Encode(), b) {
			t.Errorf("the partition is encoded again as %x", x.Encode())
		}
	})
}

func TestPartitionListsHolderOfStableOffsetFirst(t *testing.T) {
	x := examplePartition()
	x.Apply(examplePartitionStep(3, Begin), 8, 1)
	var got []int64
	for _, id := range append(x.IDs(false), x.IDs(true)...) {
		got = append(got, x.Producer(id).Txn.Producer)
	}
	if want := []int64{2, 3, 2, 3, 1}; !slices.Equal(got, want) {
		t.Errorf("got the producers %v, want %v", got, want)
	}
}

func TestPartitionForgetsOldestEndedProducers(t *testing.T) {
	x := examplePartition()
	for n := 10; n < maxEnded+20; n++ {
		x.Apply(examplePartitionStep(n, Abort), ident.Offset(n), ident.Timestamp(n))
	}
	if x.Len() > maxEnded || len(x.IDs(false)) != 1 || x.Changes(examplePartitionStep(maxEnded, Begin)) {
		t.Errorf("%d producers are left, want the open one and the newest", x.Len())
	}
}

func TestBatchWhoseBeginWasLostIsAborted(t *testing.T) {
	var x Partition
	x.Write(batch.ProducerID{1}, 0, 2, 0)
	if v := x.View(2); v.Stable != 2 || !v.Aborted(batch.ProducerID{1}, 0) {
		t.Errorf("got %+v", v)
	}
}
