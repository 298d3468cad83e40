package logreader

import "github.com/quirelog/quire/internal/format/batch"

// A redrive returns a dead letter to its own queue, and appends a copy to the log for stream readers. The copy is in a
// restated batch, which a log has no other use for. Its headers thus play no part in who receives it, so a client can
// neither forge the mark nor pass it on. It is not a user record either, so it adds nothing to the lag of the groups and
// queues that skip it, nor to the records that they miss.

// showsRedriven reports whether a read with the given filter returns the copies that redrives have appended.
func (v *topicView) showsRedriven(f Filter) bool { return !f.OmitRedriven && !v.info().ReadByKey() }

// inStream reports whether a stream reader that has missed nothing receives the records of a batch.
func (v *topicView) inStream(h *batch.Header) bool {
	return h.Kind == batch.Data || h.Kind == batch.Restated && v.showsRedriven(Filter{})
}
