package catalog

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/status"
)

func restoredCopy(s *State, r Restore, random *rand.ChaCha8) (*State, error) {
	_, _ = random.Read(r.Random[:])
	restored := s.Excerpt(slices.Collect(s.After(Name{})))
	return restored, restored.SkipIssuedIDs(r)
}

func TestRestoresOfOneBackupShareNoIDs(t *testing.T) {
	s, random := oneSealed(t), rand.NewChaCha8([32]byte{})
	type id struct {
		kind  string
		value uint64
	}
	seen := map[id]bool{}
	for n := range 20 {
		restored, err := restoredCopy(s, Restore{Taken: 1000, Now: ident.Timestamp(n % 2 * 1000)}, random) // a stopped clock, or a wrong one
		if err != nil || restored.Check() != nil {
			t.Fatal(err, restored.Check())
		}
		topic, _ := restored.Topic(identity(1))
		for later := range uint64(100) {
			for _, issued := range []id{
				{"epoch", uint64(topic.Ranges[0].Epoch) + later},
				{"epoch", uint64(firstEpoch(restored.nextRange + ident.RangeID(later)))},
				{"segment", uint64(topic.Ranges[0].Open.ID) + later},
				{"session", topic.Sessions + later},
			} {
				if seen[issued] {
					t.Fatalf("restore %d issues %s %d again", n, issued.kind, issued.value)
				}
				seen[issued] = true
			}
		}
	}
}

func TestLongLineOfRestoresEndsWithError(t *testing.T) {
	s, random := oneSealed(t), rand.NewChaCha8([32]byte{})
	s.nextRange = maxRestoredEpoch >> 16 / 100 * 99 // the last hundredth of the epochs
	for n := 0; ; n++ {
		next, err := restoredCopy(s, Restore{Taken: 1000}, random)
		if err == nil {
			s = next
			continue
		}
		if status.CodeOf(err) != status.LimitReached || n < 800 || s.Check() != nil {
			t.Fatalf("restore %d: %v; the last catalog: %v", n, err, s.Check())
		}
		return
	}
}

func TestRestoredTopicSkipsEpochs(t *testing.T) {
	create := createOrders(identity(1))
	create.SkippedEpochs = EpochJump(identity(7))
	encoded, err := MarshalCommand(create)
	if err != nil {
		t.Fatal(err)
	}
	decoded, err := UnmarshalCommand(encoded)
	if err != nil {
		t.Fatal(err)
	}
	equal(t, apply(t, New(), decoded).Opened.Epoch, 1+create.SkippedEpochs)
}
