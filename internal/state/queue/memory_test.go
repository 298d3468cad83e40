package queue

import (
	"runtime"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// BenchmarkLeasedRecords measures the memory per leased record.
func BenchmarkLeasedRecords(b *testing.B) {
	for b.Loop() {
		var before, after runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&before)
		s := New(Settings{MaxAttempts: DefaultAttempts}, cursors.Cursor{})
		for at := ident.Offset(0); s.FreeSlots() > 0; {
			read := make([]FetchedRecord, min(s.FreeSlots(), 2000))
			for i := range read {
				read[i].Place = keyindex.Place{Range: 1, Offset: at}
				at++
			}
			s.Ingest(1, FetchResult{Records: read})
		}
		if n := len(s.Claim(1, Window, time.Minute, anything)); n != Window {
			b.Fatalf("%d claimed", n)
		}
		runtime.GC()
		runtime.ReadMemStats(&after)
		b.ReportMetric(float64(after.HeapAlloc-before.HeapAlloc)/Window, "B/record")
		runtime.KeepAlive(s)
	}
}
