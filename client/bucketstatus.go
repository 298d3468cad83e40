package client

import (
	"time"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// BucketStatus describes the cluster's bucket and the sealed segments of its tiered topics. Sizes count one replica.
type BucketStatus struct {
	// Location is the bucket and prefix, as in s3://BUCKET/PREFIX.
	Location string
	// Healthy indicates that every node that responded can use the bucket, and that the recovery manifests are
	// complete and recent. If it is false, [ClusterStatus.Problems] lists the cause.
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
	// Recovery is nil if the cluster writes no recovery manifests, or if its brokers are too old to report on them.
	Recovery *RecoveryStatus
}

// RecoveryStatus describes the recovery manifests, from which `quire bucket recover` restores a lost cluster.
type RecoveryStatus struct {
	// Interval is the brokers' setting bucket-recovery-interval.
	Interval time.Duration
	// Complete is the time up to which the last complete manifest has the cluster's data, or zero if there is none. It
	// also advances while the cluster is idle.
	Complete time.Time
	// Age is the time since Complete, by the cluster's clock, or zero if there is no complete manifest.
	Age time.Duration
	// StaleTopicCount is the number of topics that the newest manifest has only in an older state, because they were
	// unavailable. StaleTopics names the first 32.
	StaleTopicCount int
	StaleTopics     []string
	// Failures is the number of consecutive failures to write a manifest, and Error is the cause of the last one.
	Failures int
	Error    string
	// Superseded is set if the cluster writes no manifests because a copy of it has used the bucket since it last did.
	// [Admin.AdoptBucket] with Force lets it continue.
	Superseded bool
}

func recoveryStatusOf(m *quirev1.RecoveryStatus) *RecoveryStatus {
	if m == nil {
		return nil
	}
	s := &RecoveryStatus{
		Interval: time.Duration(m.IntervalUs) * time.Microsecond, StaleTopicCount: int(m.StaleTopicCount), StaleTopics: m.StaleTopics,
		Failures: int(m.Failures), Error: m.Error, Superseded: m.Superseded,
	}
	if m.CompleteUs != 0 {
		s.Complete, s.Age = time.UnixMicro(m.CompleteUs), time.Duration(m.AgeUs)*time.Microsecond
	}
	return s
}

func bucketStatusOf(m *quirev1.BucketStatus) *BucketStatus {
	if m == nil {
		return nil
	}
	s := &BucketStatus{
		Location: m.Location, Healthy: m.Healthy, Topics: int(m.Topics),
		LocalBytes: m.LocalBytes, BucketBytes: m.BucketBytes, ReleasedBytes: m.ReleasedBytes,
		BacklogBytes: m.BacklogBytes, RetiredObjects: m.RetiredObjects, Recovery: recoveryStatusOf(m.Recovery),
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
