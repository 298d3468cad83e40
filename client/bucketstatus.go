package client

import (
	"time"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// BucketStatus describes the cluster's bucket and the sealed segments of its tiered topics. Sizes count one replica.
type BucketStatus struct {
	// Location is the bucket and prefix, as in s3://BUCKET/PREFIX.
	Location string
	// Healthy indicates that every node that responded can use the bucket. If it is false, [ClusterStatus.Problems]
	// lists the cause.
	Healthy bool
	// Topics is the number of topics that have a local-bytes or local-age setting, or segments in the bucket.
	Topics int
	// LocalBytes is the size of the segments on the nodes, and BucketBytes is the size of the segments in the bucket. A
	// segment can count towards both. ReleasedBytes is the size of the segments that are only in the bucket.
	LocalBytes, BucketBytes, ReleasedBytes uint64
	// BacklogBytes is the size of the segments that are waiting to be uploaded. BacklogSince is the time of the last
	// append to the oldest of these segments, or zero if there are none.
	BacklogBytes uint64
	BacklogSince time.Time
	// RetiredObjects is the number of objects that await deletion.
	RetiredObjects uint64
}

func bucketStatusOf(m *quirev1.BucketStatus) *BucketStatus {
	if m == nil {
		return nil
	}
	s := &BucketStatus{
		Location: m.Location, Healthy: m.Healthy, Topics: int(m.Topics),
		LocalBytes: m.LocalBytes, BucketBytes: m.BucketBytes, ReleasedBytes: m.ReleasedBytes,
		BacklogBytes: m.BacklogBytes, RetiredObjects: m.RetiredObjects,
	}
	if m.BacklogSinceUs != 0 {
		s.BacklogSince = time.UnixMicro(m.BacklogSinceUs)
	}
	return s
}

// ReleasedBytes returns the size of the topic's segments that are stored only in the bucket.
func (d *TopicDescription) ReleasedBytes() (n uint64) {
	for i := range d.Ranges {
		for _, s := range d.Ranges[i].Segments {
			if s.Released {
				n += s.Bytes
			}
		}
	}
	return n
}
