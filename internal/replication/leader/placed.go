package leader

import (
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/status"
)

// skipTo prepares the log for a placed batch, which must begin at the given Kafka offset. p.res.KafkaOffset is the partition's end, and
// a hole covers the offsets in between. If ready is false without an error, the append has been rejected.
//
// The hole may commit without the batch. That is harmless, because the writer has declared that those offsets have no records.
func (r *Leader) skipTo(offset int64, p *pending) (ready bool, err error) {
	end := p.res.KafkaOffset
	switch gap := offset - end; {
	case gap < 0:
		p.err = status.New(status.OutOfOrder, "offset %d is taken: the partition ends at %d", offset, end)
	case gap > batch.MaxHole:
		p.err = status.New(status.InvalidArgument, "a batch must begin at most %d offsets after the partition's end %d, got %d", batch.MaxHole, end, offset)
	case gap > 0:
		_, err = r.appendToLog(batch.Hole(batch.Data, uint32(gap)), int(gap), p.at, pending{at: p.at})
	}
	if p.err != nil {
		return false, r.completeRead(*p, false, p.at) // the writer relies on the end, so that must be committed and current
	}
	p.res.KafkaOffset = offset
	return err == nil, err
}
