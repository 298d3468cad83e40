package producers

import (
	"fmt"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
)

// sendLine evaluates one line of an upload and accepts it if it is new.
func sendLine(t *testing.T, s *State, key string, line uint64, now ident.Timestamp) Decision {
	h := &batch.Producer{ID: UploadID(key), Session: UploadSession, First: line, Floor: line - 1, Prev: line - 1, KeyRange: keyspace.Full()}
	records := []Record{{Sequence: line}}
	v := s.Evaluate(h, records, now)
	if v.Decision == Append {
		if err := s.Accept(h, records, 1, ident.Offset(line), now); err != nil {
			t.Fatal(err)
		}
	}
	return v.Decision
}

func TestUploadStateIsConstant(t *testing.T) {
	s := newWindowed()
	for line := range uint64(100_000) {
		sendLine(t, s, "u", line+1, t0)
	}
	if b := checkpoint(s, t0); len(b) != 1 || len(b[0]) > 200 {
		t.Errorf("the snapshot has %d batches, the first of %d bytes", len(b), len(b[0]))
	}
}

func TestRenewalKeepsUploadUntilNextRenewal(t *testing.T) {
	s := newWindowed()
	sendLine(t, s, "u", 1, t0)
	s.Fence(UploadID("u"), UploadSession, after(time.Minute))
	sendLine(t, s, "u", 2, after(time.Minute))
	end := after(time.Minute + UploadRenewalInterval(window) + window)
	if sendLine(t, reload(t, s, end-1), "u", 1, end-1) != Duplicate {
		t.Error("the upload expires less than one window after its next renewal was due")
	}
	if sendLine(t, s, "u", 1, end) != Append {
		t.Error("the upload never expires")
	}
}

func TestUploadsTakeNoProducerSlots(t *testing.T) {
	s, n := newWindowed(), MaxUploads*5/4
	for i := range n {
		if sendLine(t, s, fmt.Sprint(i), 1, t0+ident.Timestamp(i)) != Append {
			t.Fatalf("upload %d is rejected", i)
		}
	}
	now := after(time.Second)
	if s = reload(t, s, now); s.Len() >= n || s.ShortUploadWindow(now) == 0 {
		t.Errorf("%d uploads are kept, and the window is reported as %v", s.Len(), s.ShortUploadWindow(now))
	}
	if err := s.CheckSession(chosen, 1, now); err != nil {
		t.Errorf("a new producer is rejected: %v", err)
	}
	if sendLine(t, s, fmt.Sprint(n-MaxUploads), 1, now) != Duplicate {
		t.Errorf("fewer than %d uploads are kept", MaxUploads)
	}
}
