package health

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// maxBacklogAge is how long a sealed segment may wait for its upload before the cluster status reports a problem. The
// wait is measured from the segment's last append, so the topic's segment-age setting is added to this limit.
const maxBacklogAge = 30 * time.Minute

// BucketStatus is the part of the cluster's status that concerns the bucket.
type BucketStatus struct {
	// Bucket is nil if the cluster has no bucket and no tiered topics.
	Bucket *quirev1.BucketStatus
	// bucketProblems lists the problems with the bucket and with uploads to it.
	bucketProblems []*problem
}

// bucketStatus combines the catalog with the nodes' own reports about the bucket.
func (rp *Reporter) bucketStatus(totals bucketTotals, nodes []*quirev1.NodeUsage) (s BucketStatus) {
	var record catalog.Bucket
	retired := 0
	rp.cfg.Control.View(func(c *catalog.Catalog) {
		record = c.Root().Bucket()
		for _, v := range c.Vnodes() {
			retired += v.CountRetiredObjects()
		}
	})
	sum := totals.Usage
	location, inUse, configured := record.Location, sum.Topics+retired > 0, false
	for _, n := range nodes {
		location, configured = cmp.Or(location, n.Bucket), configured || n.Bucket != ""
	}
	if !inUse && !configured {
		return s
	}
	s.bucketProblems = append(nodeBucketProblems(nodes, location, sum.ReleasedBytes > 0), bucketDamageProblems(nodes)...)
	recovery := bestRecoveryView(nodes)
	if record.Contested {
		s.bucketProblems = append(s.bucketProblems, &problem{
			Kind: "bucket_contested", Summary: "another cluster uses this cluster's objects in " + location,
			Cause:  "the bucket has a heartbeat or fence that this cluster did not write, so segments are no longer released, and nothing is deleted",
			Remedy: "stop one of the two clusters for good, then run `quire bucket adopt --force` on the other",
		})
	}
	s.bucketProblems = append(s.bucketProblems, recoveryProblems(recovery)...)
	s.Bucket = &quirev1.BucketStatus{
		Location: location, Healthy: len(s.bucketProblems) == 0, Topics: uint32(sum.Topics),
		LocalBytes: sum.LocalBytes, BucketBytes: sum.BucketBytes, ReleasedBytes: sum.ReleasedBytes,
		BacklogBytes: sum.BacklogBytes, BacklogSinceUs: int64(sum.BacklogSince),
		RetiredObjects: uint64(retired), Recovery: recovery.GetRecovery(),
	}
	for _, n := range nodes {
		if n.BucketHeir != "" {
			s.bucketProblems = append(s.bucketProblems, &problem{
				Kind: "bucket_shared", Summary: "deleted records stay in the bucket",
				Cause: "a cluster that was recovered from this bucket still refers to its objects",
				Remedy: "once that cluster is gone, delete the object " + location + "/" + n.BucketHeir +
					"; this cluster then deletes the objects that the other one refers to",
			})
		}
	}
	if late := totals.slowest; late != nil && rp.cfg.Clock.Timestamp() > totals.deadline {
		s.bucketProblems = append(s.bucketProblems, &problem{
			Kind: "upload_backlog", Topic: late.Name.Short(),
			Summary: fmt.Sprintf("%d sealed segments (%d MiB) wait for their upload", sum.BacklogSegments, sum.BacklogBytes>>20),
			Cause:   "the bucket is failing or slower than the producers, or the topic's older data is still being uploaded",
			Remedy:  "check the nodes' logs and their free disk space; segments stay on the nodes until they are uploaded",
		})
	}
	return s
}

// nodeBucketProblems returns one problem for the nodes that are not configured with the cluster's bucket, and one for
// the nodes whose requests to it fail. The caller sets critical if some records are stored only in the bucket.
func nodeBucketProblems(nodes []*quirev1.NodeUsage, location string, critical bool) (all []*problem) {
	var misconfigured, failing []string
	var wrong, failed *quirev1.NodeUsage
	for _, n := range nodes {
		switch name := cmp.Or(n.Node, "this broker"); {
		case n.Bucket != location || location == "":
			misconfigured, wrong = append(misconfigured, name), cmp.Or(wrong, n)
		case n.BucketError != "":
			failing, failed = append(failing, name), cmp.Or(failed, n)
		}
	}
	if wrong != nil {
		all = append(all, &problem{
			Kind: "bucket_misconfigured", Critical: critical, Node: wrong.Node,
			Summary: "the cluster's bucket is not configured on " + strings.Join(misconfigured, ", "),
			Cause: fmt.Sprintf("%s has %s, but tiered topics need %s",
				misconfigured[0], cmp.Or(wrong.Bucket, "no bucket"), cmp.Or(location, "one")),
			Remedy: "restart with --bucket " + cmp.Or(location, "s3://BUCKET/PREFIX"),
		})
	}
	if failed != nil {
		resuming := "uploads and reads"
		if failed.Recovery != nil {
			resuming = "uploads, reads and recovery manifests"
		}
		all = append(all, &problem{
			Kind: "bucket_failing", Critical: critical, Node: failed.Node,
			Summary: "requests to the bucket fail on " + strings.Join(failing, ", "), Cause: failed.BucketError,
			Remedy: "check the store, the credentials and their permissions; " + resuming + " then resume automatically",
		})
	}
	return all
}

// bucketDamageProblems returns one problem for each topic in which a node has recently found a damaged object.
func bucketDamageProblems(nodes []*quirev1.NodeUsage) (all []*problem) {
	seen := map[string]bool{}
	for _, n := range nodes {
		if topic := n.BucketDamageTopic; topic != "" && !seen[topic] {
			seen[topic] = true
			all = append(all, &problem{
				Kind: "bucket_object_damaged", Critical: true, Topic: topic,
				Summary: "a recent read of " + topic + " found a missing or altered object in the bucket", Cause: n.BucketDamage,
				Remedy: "restore the object, or give up its records with `quire topic trim`; `quire bucket check` lists all missing objects",
			})
		}
	}
	return all
}
