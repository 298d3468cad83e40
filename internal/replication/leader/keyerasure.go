package leader

import (
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// erasureMark tells which erasures a key index reflects. The index of a log is rebuilt after keys were erased from it.
type erasureMark struct {
	// swept is the topic's last swept erasure, and replacement the newest replacement among the indexed segments.
	swept       uint64
	replacement ident.SegmentID
}

func erasureMarkOf(t *catalog.Topic, id ident.RangeID) (m erasureMark) {
	cr, ok := t.Range(id)
	if !ok || t.LastErasure() == 0 {
		return m
	}
	m.swept = t.Swept()
	for _, in := range t.Lineage(cr) {
		for i := range in.Segments {
			if g := &in.Segments[i]; g.Replacement != nil {
				m.replacement = max(m.replacement, g.ID)
			}
		}
	}
	return m
}

// ForgetErasedKeys rebuilds the key index once an erasure has been swept out of the segments that it covers. It reports whether it must be
// called again, because the range is busy.
func (r *Leader) ForgetErasedKeys() (pending bool) {
	t := r.cfg.Env.Topic()
	if r.keys == nil || r.keys.erasures.swept == t.LastErasure() {
		return false
	}
	switch now := erasureMarkOf(t, r.cfg.Range); {
	case now.swept == r.keys.erasures.swept:
	case now.replacement <= r.keys.erasures.replacement:
		r.keys.erasures = now
	case !r.Serves() || r.ending != nil:
		return true
	default:
		r.quiesce(r.log.Resign) // the next request elects a leader, which replays the log
	}
	return false
}
