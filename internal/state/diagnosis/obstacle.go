package diagnosis

import (
	"context"
	"fmt"
	"strings"
)

// A worker whose write is rejected for lack of space keeps its job and waits, which looks like a slow or hung handler.
// The shortage, called an obstacle here, is therefore reported before anything that blames the consumers.

// KeyMemoryFull is the cause reported when consumers may be waiting for memory for new keys.
const KeyMemoryFull = "key_memory_full"

// A broker reports these obstacles, or one of QuotaReached, in the description of a queue. They name no node, because
// any consumer may see them. Clients compare them, so the values are stable.
const (
	SomeDiskFull      = "a node's disk is full"
	SomeKeyMemoryFull = "a node's memory for keys is full"
)

// FreeStorage is the remedy for a storage quota that cannot be raised.
const FreeStorage = "give up data: deleting a topic, lowering its retention or discarding dead letters deletes records"

// QuotaReached describes a storage quota that is used up. owner is, for example, "tenant acme".
func QuotaReached(owner string, limit uint64) string {
	return fmt.Sprintf("%s has reached its quota storage=%d", owner, limit)
}

// ObstacleSource is a Source that can find an obstacle for a group, whose description has none.
type ObstacleSource interface {
	// WriteObstacle returns "" if it knows of none.
	WriteObstacle(ctx context.Context) string
}

// obstacleFinding returns the obstacle that the broker has reported or that the cluster's health shows, or nil. waiting
// describes its effect on the reader.
func obstacleFinding(reported string, h *Health, waiting string) *Finding {
	const resumes = "; the consumers then continue automatically"
	f := &Finding{Severity: Critical}
	switch {
	case reported != "" && reported != SomeDiskFull && reported != SomeKeyMemoryFull:
		f.Cause, f.What = StorageQuota, reported
		f.Do = "ask an administrator to raise the quota (`quire tenant list` shows a tenant's usage), or " + FreeStorage + resumes
	case reported == SomeDiskFull || len(h.FullDisks) > 0:
		f.Cause, f.What = DiskFull, SomeDiskFull
		if len(h.FullDisks) > 0 {
			f.What += " (" + strings.Join(h.FullDisks, ", ") + ")"
		}
		f.Do = "enlarge the disks that `quire cluster status` reports, or lower retention, which deletes the oldest records" + resumes
	case reported == SomeKeyMemoryFull || h.KeyMemoryFull:
		f.Cause, f.What = KeyMemoryFull, SomeKeyMemoryFull
		f.Do = "restart the nodes that `quire cluster status` reports with a larger --memory, or delete keys, which destroys their values" + resumes
	default:
		return nil
	}
	f.What += "; " + waiting
	return f
}

// behindObstacle makes the obstacle, which may be nil, the cause. It keeps r's own cause if fixing the obstacle would not end it.
func behindObstacle(r Result, obstacle *Finding) Result {
	if obstacle == nil {
		return r
	}
	switch r.Cause {
	case StorageQuota:
	case Paused, StuckTransactions, BucketUnavailable:
		r.More = append(r.More, *obstacle)
	default:
		r.Cause, r.Severity, r.What, r.Do = obstacle.Cause, obstacle.Severity, obstacle.What, obstacle.Do
	}
	return r
}

// groupObstacle returns the obstacle for a group whose members have unread records, or nil.
func groupObstacle(ctx context.Context, src Source, h *Health) *Finding {
	reported := ""
	if s, ok := src.(ObstacleSource); ok {
		reported = s.WriteObstacle(ctx)
	}
	return obstacleFinding(reported, h, "a member whose writes are rejected keeps its records and waits")
}
