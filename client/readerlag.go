package client

import (
	"context"
	"iter"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// ReaderInfo summarizes a consumer group or a queue.
type ReaderInfo struct {
	Topic, Name string
	// IsQueue is true for a queue and false for a group.
	IsQueue bool
	// Lag counts the uncommitted records of a group, or the unacknowledged records of a queue.
	Lag    Lag
	Paused bool
	// Members is the number of members of a group, and Dead the number of dead letters of a queue.
	Members int
	Dead    uint64
	// Unavailable explains why Lag is missing. It is normally empty.
	Unavailable string
	// Counts divides the records of a queue by what they wait for. It is nil for a group, or if the broker is too old.
	Counts *QueueCounts
}

func readerInfoOf(r *quirev1.ReaderLag) ReaderInfo {
	return ReaderInfo{r.Topic, r.Name, r.IsQueue, lagOf(r.Lag), r.Paused, int(r.Members), r.Dead, r.Error, queueCountsOf(r.Counts)}
}

// Readers returns an iterator over the groups and then the queues of a topic, or of all topics if topic is empty. It
// omits topics that the client may not consume. The topics are in no particular order, and the figures may be about a
// second old. The iteration stops after an error.
func (a *Admin) Readers(ctx context.Context, topic string) iter.Seq2[ReaderInfo, error] {
	return paged(func(after string) (list []ReaderInfo, next string, err error) {
		var page quirev1.ListReaderLagResponse
		err = a.c.request(ctx, &quirev1.ListReaderLagRequest{Topic: topic, After: after}, &page, "listing groups and queues")
		for _, r := range page.Readers {
			list = append(list, readerInfoOf(r))
		}
		return list, page.Next, err
	})
}
