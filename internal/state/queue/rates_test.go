package queue

import (
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/state/keyindex"
)

func TestRatesCountEachOutcomeOnceAndExpire(t *testing.T) {
	s := New(Settings{}, cursorAt(cursors.Place{Range: 1}))
	read := FetchResult{Next: cursorAt(cursors.Place{Range: 1, Offset: 8})}
	for i := range 8 {
		read.Records = append(read.Records, FetchedRecord{Place: keyindex.Place{Range: 1, Offset: ident.Offset(i)}})
	}
	now := time.Second
	s.Ingest(now, read)
	leases := s.Claim(now, 8, time.Second, func(keyindex.Place) bool { return true })
	for i := range leases {
		leases[i].Receipt = uint64(i+1) << 8
	}
	for range 2 { // retries do not count
		s.Ack(now, leases[0])
		s.Ack(now, leases[1])
		s.Nack(now, leases[2], Delay{}, "")
		s.Reject(now, leases[3], "")
	}
	s.Reserve(now, leases[4:6])
	s.CommitReserved(now, 1<<20, []keyindex.Place{leases[4].Place})
	s.RefuseReserved(now, 2<<20, []keyindex.Place{leases[5].Place})
	s.Expire(4 * time.Second)
	for _, c := range []struct {
		now  time.Duration
		want Rates
	}{
		{4 * time.Second, Rates{Acked: 0.75, Failed: 1.25, Window: 4 * time.Second}},
		{50 * time.Second, Rates{Acked: 0.06, Failed: 0.1, Window: 50 * time.Second}},
		{61 * time.Second, Rates{Window: 56 * time.Second}},
		{time.Hour, Rates{Window: 55 * time.Second}},
	} {
		if got := s.Rates(c.now); got != c.want {
			t.Errorf("rates at %v = %+v, want %+v", c.now, got, c.want)
		}
	}
}
