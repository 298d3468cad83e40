package api

import (
	"context"
	"fmt"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/server/authz"
	"github.com/quirelog/quire/internal/state/diagnosis"
)

// maxQuotaProblems limits the quotas that the cluster's status names, so that they do not displace its other problems.
const maxQuotaProblems = 10

// quotaProblems returns a critical problem for each storage quota that is used up.
func quotaProblems(full []authz.FullQuota) (all []*quirev1.Problem) {
	for _, q := range full[:min(len(full), maxQuotaProblems)] {
		raise := "tenant set " + q.Tenant
		if q.Identity != "" {
			raise = "access quota " + q.Identity
		}
		all = append(all, &quirev1.Problem{
			Kind: diagnosis.StorageQuota, Critical: true, Summary: quotaOwner(q) + " has used up its storage quota",
			Cause: fmt.Sprintf("it stores %d bytes and may store %d, so its writes are rejected and its workers that write wait", q.Used, q.Limit),
			Remedy: fmt.Sprintf("raise the quota, for example with `quire %s storage=%dMiB`, or %s", raise, 2*q.Used>>20+1,
				diagnosis.FreeStorage),
		})
	}
	if more := len(full) - len(all); more > 0 {
		all = append(all, &quirev1.Problem{
			Kind: diagnosis.StorageQuota, Critical: true, Summary: fmt.Sprintf("%d storage quotas are used up in all", len(full)),
			Cause: fmt.Sprintf("the status names only the first %d", maxQuotaProblems), Remedy: "see `quire tenant list` and `quire access list`",
		})
	}
	return all
}

func quotaOwner(q authz.FullQuota) string {
	if q.Identity != "" {
		return "identity " + q.Identity
	}
	return "tenant " + q.Tenant
}

// writeObstacle returns the reason why the writes of a topic's consumers may be rejected, or "" if none is known. topic
// is a resolved name, whose groups and queues the client may view.
func (s *Session) writeObstacle(ctx context.Context, topic string) string {
	if full := s.service.cfg.Guard.FullQuotasOfConsumers(ctx, topic); len(full) > 0 {
		return diagnosis.QuotaReached(quotaOwner(full[0]), full[0].Limit)
	}
	switch disk, keys := s.backend.Health.Shortages(); {
	case disk:
		return diagnosis.SomeDiskFull
	case keys:
		return diagnosis.SomeKeyMemoryFull
	}
	return ""
}

// WriteObstacle implements diagnosis.ObstacleSource.
func (f topicFacts) WriteObstacle(ctx context.Context) string {
	return f.s.writeObstacle(ctx, f.s.who.Resolve(f.topic))
}
