package redis

import (
	"time"

	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/redisstream"
)

// checkpointInterval is how often a changing stream is checkpointed if retention does not require it sooner.
const checkpointInterval = 10 * time.Minute

// checkpointsPerRetention is how many times a stream with groups is checkpointed within the topic's retention
// limit.
const checkpointsPerRetention = 4

// checkpoint appends the stream's last ID, groups and pending entries again if that is due, so that they
// survive when retention removes the records that created them. wrote is set if the stream has just changed. A
// failure is not reported to the client, whose command has succeeded; the next checkpoint covers it.
func (k *streamKey) checkpoint(wrote bool) {
	now := time.Now()
	if k.intervalStart.IsZero() && wrote {
		k.intervalStart = now
	}
	if !k.retentionIsNear(now) && (!wrote || now.Sub(k.intervalStart) < checkpointInterval) {
		return
	}
	k.lastCheckpoint, k.checkpointLogBytes, k.intervalStart = now, k.all.logBytes.Load(), now
	for events := k.state.Checkpoint(); len(events) > 0; {
		n := 0
		for size := 0; n < min(len(events), maxEvents) && size < maxEventBytes; n++ {
			k.state.Apply(&events[n], keyindex.Version{})
			size += sizeOf(events[n : n+1])
		}
		if k.append(events[:n]) != nil {
			k.state.Rollback()
			k.loaded = false
			return
		}
		events = events[n:]
	}
}

// retentionIsNear reports whether the stream has groups whose records retention may remove soon. After the
// stream is loaded the age of these records is unknown, so any retention counts as near.
func (k *streamKey) retentionIsNear(now time.Time) bool {
	if len(k.state.Groups()) == 0 {
		return false
	}
	t, err := k.all.broker.Lookup(k.topic)
	if err != nil {
		return false // the next command reports it
	}
	age, bytes := t.Info().Settings.RetentionAge, t.Info().Settings.RetentionBytes
	if k.lastCheckpoint.IsZero() {
		return age > 0 || bytes > 0
	}
	return age > 0 && now.Sub(k.lastCheckpoint) >= min(age/checkpointsPerRetention, checkpointInterval) ||
		bytes > 0 && k.all.logBytes.Load()-k.checkpointLogBytes >= bytes/checkpointsPerRetention
}

// sizeOf estimates the bytes that events take in the log, without their keys.
func sizeOf(events []redisstream.Event) (size int) {
	const recordOverhead, argumentOverhead = 48, 8
	for i := range events {
		size += recordOverhead + len(events[i].Fields)
		for _, arg := range events[i].Args {
			size += argumentOverhead + len(arg)
		}
	}
	return size
}
