package kafkabatch

import (
	"fmt"

	"github.com/quirelog/quire/internal/format/kafkarecords"
)

// Rules is what a topic requires of a batch and its records. The zero value requires nothing.
type Rules struct {
	// RequireKeys rejects a null key, but not an empty one.
	RequireKeys bool
	// LimitTimes rejects a time that is not between MinMillis and MaxMillis.
	LimitTimes           bool
	MinMillis, MaxMillis int64
	// BrokerTime discards the producer's times unchecked, and prepares the batch for batch.SetTime.
	BrokerTime bool
	// Recompress replaces the producer's codec with Codec.
	Recompress bool
	Codec      kafkarecords.Codec
}

// noTimestamp is the time of a record that has none.
const noTimestamp = -1

func (r *Rules) check(key []byte, millis int64) error {
	switch {
	case r.RequireKeys && key == nil:
		return fmt.Errorf("%w: a record must have a key in a topic with cleanup.policy=compact", ErrInvalid)
	case r.LimitTimes && !r.BrokerTime && millis != noTimestamp && (millis < r.MinMillis || millis > r.MaxMillis):
		return fmt.Errorf("%w: the topic's message.timestamp configs allow %d to %d, got %d", ErrTimestamp, r.MinMillis, r.MaxMillis, millis)
	}
	return nil
}
