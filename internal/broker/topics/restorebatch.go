package topics

import (
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/replication/leader"
)

// Restore is like AppendConverted for a batch that a native client has encoded, as a restore or an import does. It validates the batch
// completely, which may be thinned or placed. A later append may overtake the first one that locks older nodes out.
func (p Partition) Restore(encoded []byte, done func(leader.Result, error)) {
	b, settings := p.Topic().b, &p.Topic().Info().Settings
	limits := batch.Limits{
		MaxValue: int(settings.MaxValueBytes), Keyed: settings.Compact, KafkaForm: true, Thinned: true, LargeHeaders: b.allowsLargeHeaders(),
	}
	if _, err := batch.Validate(encoded, limits); err != nil {
		b.RejectAppend(&leader.Append{Began: b.replicas.Now(), Done: done}, leader.InvalidBatch(err))
		return
	}
	// Skipped offsets are stored in the same version of the batch format as the Kafka form, so one pin serves both.
	pieces := [][]byte{encoded}
	if !batch.SkipsOffsets(encoded) && !batch.InKafkaForm(encoded) || b.hasPinnedKafkaForm() {
		p.AppendConverted(pieces, done)
		return
	}
	// The caller may be running the group commit for which the catalog would wait.
	b.SpawnOr(func() {
		if err := b.pinKafkaForm(); err != nil {
			done(leader.Result{}, err)
			return
		}
		p.AppendConverted(pieces, done)
	}, func() { done(leader.Result{}, errClosed) })
}
