package health

import (
	"fmt"
	"strings"
	"time"

	"github.com/quirelog/quire/internal/broker/tier"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

const (
	// maxNamedStaleTopics limits the stale topics that a problem names.
	maxNamedStaleTopics = 10
	// The recovery point is a problem once it is older than oldRecoveryIntervals intervals plus oldRecoverySlack.
	oldRecoveryIntervals = 3
	oldRecoverySlack     = 2 * time.Minute
)

// bestRecoveryView returns the node that knows most about the recovery manifests: their writer if it has responded,
// and otherwise the node with the newest recovery point. It returns nil if no node reports on them.
func bestRecoveryView(nodes []*quirev1.NodeUsage) (best *quirev1.NodeUsage) {
	for _, n := range nodes {
		r, other := n.Recovery, best.GetRecovery()
		if r != nil && (other == nil || r.Writer && !other.Writer || r.Writer == other.Writer && r.CompleteUs > other.CompleteUs) {
			best = n
		}
	}
	return best
}

// recoveryProblems returns the problems with the recovery manifests, according to node n, which may be nil.
func recoveryProblems(n *quirev1.NodeUsage) (all []*problem) {
	r := n.GetRecovery()
	if r == nil {
		return nil
	}
	age := time.Duration(r.AgeUs) * time.Microsecond
	old := age > oldRecoveryIntervals*time.Duration(r.IntervalUs)*time.Microsecond+oldRecoverySlack
	last := fmt.Sprintf("the last complete recovery manifest is %v old", age.Round(time.Second))
	if r.CompleteUs == 0 {
		last = "there is no complete recovery manifest"
	}
	if r.Superseded {
		return []*problem{{
			Kind: "recovery_superseded", Critical: true, Summary: "this cluster is outdated or a duplicate, and writes no recovery manifests",
			Cause: tier.ErrSuperseded.Error() + ": the disks were rolled back, or two clusters were started from the same disks",
			Remedy: "stop this cluster if it is the copy; it does not change the manifests in the bucket. To continue with it, as after " +
				"a deliberate rollback, stop the other one for good and run `quire bucket adopt --force`",
		}}
	}
	if r.StaleTopicCount > 0 {
		all = append(all, partialManifestProblem(r, last))
	}
	switch {
	case r.Failures > 0 && (old || n.BucketError == ""): // a failing bucket is a problem of its own
		all = append(all, &problem{
			Kind: "recovery_failing", Node: n.Node, Summary: "recovery manifests cannot be written; " + last, Cause: r.Error,
			Remedy: "remove that cause; manifests then resume automatically. Until then, a recovery from the bucket loses all newer writes",
		})
	case old && len(all) == 0 && r.Writer:
		all = append(all, &problem{
			Kind: "recovery_old", Node: n.Node, Summary: last, Cause: "the manifest that is being written takes a long time",
			Remedy: "check the speed of the bucket, and tier the largest topics so that manifests have less to copy",
		})
	case old && len(all) == 0:
		all = append(all, &problem{
			Kind: "recovery_old", Summary: last, Cause: "the control plane has no leader, or its leader does not write manifests",
			Remedy: "start the missing nodes, and give all nodes the same working bucket and the same bucket-recovery-interval",
		})
	}
	return all
}

func partialManifestProblem(r *quirev1.RecoveryStatus, last string) *problem {
	named := r.StaleTopics[:min(len(r.StaleTopics), maxNamedStaleTopics)]
	list := strings.Join(named, ", ")
	if more := int(r.StaleTopicCount) - len(named); more > 0 {
		list += fmt.Sprintf(" and %d more", more)
	}
	p := &problem{
		Kind: "recovery_partial", Summary: "recovery manifests are partial; " + last,
		Cause: "these topics are unavailable, so the manifests have only an older state of them: " + list,
		Remedy: "start the nodes that have these topics. If a node is lost for good, remove it with `quire cluster remove NODE`, " +
			"or delete the topics",
	}
	if r.StaleTopicCount == 1 {
		p.Topic = list
	}
	return p
}
