package rewriteplan

import (
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

func TestDue(t *testing.T) {
	const mib = 1 << 20
	for name, tc := range map[string]struct {
		// The partition has a compacted segment of 4 MiB, a new sealed one, and the open one. All were written at once.
		sealed, open uint64
		age          time.Duration
		held         bool
		seal, pass   bool
	}{
		"little is new":         {sealed: mib, open: mib, age: time.Hour},
		"half is new":           {sealed: 4 * mib, open: mib, age: time.Minute, pass: true},
		"half with the open":    {sealed: mib, open: 3 * mib, age: time.Minute, seal: true},
		"readers get some time": {sealed: 8 * mib, open: 8 * mib, age: 9 * time.Second},
		"a group needs it":      {sealed: 8 * mib, open: 8 * mib, age: time.Hour, held: true},
		"nearly overdue":        {sealed: 1, open: 1, age: 16*time.Hour - grace, seal: true},
		"overdue":               {sealed: 1, age: 16 * time.Hour, pass: true},
	} {
		r := &catalog.Range{ID: 1, Compaction: &catalog.Compaction{Clean: 10}, Segments: []catalog.SealedSegment{
			{Seal: catalog.Seal{End: 10, Users: 10, Bytes: 4 * mib}},
			{OpenSegment: catalog.OpenSegment{Base: 10, UserBefore: 10}, Seal: catalog.Seal{End: 20, Users: 10, Bytes: tc.sealed}},
		}}
		p := Partition{
			Topic: &catalog.Topic{}, Active: r, OpenBytes: tc.open, Now: ident.Timestamp(tc.age.Microseconds()),
			Written: func(*catalog.SealedSegment) ident.Timestamp { return 0 },
		}
		if tc.held {
			p.Holds = map[ident.RangeID]ident.Offset{1: 19}
		}
		if d := p.Due(); d.Seal != tc.seal || (d.End == 20) != tc.pass {
			t.Errorf("%s: got %+v", name, d)
		}
	}
}
