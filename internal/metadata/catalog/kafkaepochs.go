package catalog

import (
	"sort"

	"github.com/quirelog/quire/internal/base/ident"
)

// A restore issues Kafka offsets again. Consumers detect that by leader epochs (KIP-320), which are the high bits of a range's
// epochs. A restore or SkipEpochs always raises them. A failover or split almost never does, and is harmless if it does. See decision 131.
const (
	// FirstKafkaEpoch is the lowest Kafka epoch. It is not 0, which programs send when they leave the field unset.
	FirstKafkaEpoch = 1
	// epochsPerKafkaEpoch keeps as much of a restore's random jump as fits in an int32, to tell two restores of one backup apart.
	epochsPerKafkaEpoch = maxRestoredEpoch >> 30
)

// KafkaEpoch returns the leader epoch that Kafka clients see for an epoch of a range.
func KafkaEpoch(e ident.Epoch) int32 { return FirstKafkaEpoch + int32(e/epochsPerKafkaEpoch) }

// KafkaEpoch returns the Kafka epoch at the end of the range.
func (r *Range) KafkaEpoch() int32 {
	if r.Sealed() {
		return KafkaEpoch(r.Epoch)
	}
	return KafkaEpoch(r.Open.Epoch)
}

// KafkaEpochAt returns the Kafka epoch of an offset in the partition whose active range is r.
func (t *Topic) KafkaEpochAt(r *Range, offset uint64) int32 {
	for offset < r.KafkaOffset(0) {
		r = t.Predecessor(r)
	}
	i := sort.Search(len(r.Segments), func(i int) bool { return offset < r.KafkaOffset(r.Segments[i].UserBefore+r.Segments[i].Users) })
	if i == len(r.Segments) {
		return r.KafkaEpoch()
	}
	return KafkaEpoch(r.Segments[i].Epoch)
}

// KafkaEpochEnd returns the offset up to which the partition whose active range is r has the records that a consumer saw in an
// epoch other than the current one. last is the epoch before that offset. If retention has passed the offset, the result is the
// first one whose epoch is still known.
//
// An epoch above the current one comes from another restore, which shares no record of the current epoch.
func (t *Topic) KafkaEpochEnd(r *Range, epoch int32) (end uint64, last int32) {
	epoch = min(epoch, r.KafkaEpoch()-1)
	last = epoch
	for _, r := range t.Chain(r) {
		i := sort.Search(len(r.Segments), func(i int) bool { return KafkaEpoch(r.Segments[i].Epoch) > epoch })
		if i > 0 {
			last = KafkaEpoch(r.Segments[i-1].Epoch)
		}
		if i < len(r.Segments) {
			return r.KafkaOffset(r.Segments[i].UserBefore), last
		}
		if end = r.KafkaOffset(r.UsersBeforeEnd()); r.KafkaEpoch() > epoch {
			break
		}
	}
	return end, last
}
