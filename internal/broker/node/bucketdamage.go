package node

import (
	"strings"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// addBucketDamage adds to this node's usage the damaged object that its reads have recently found, if any.
func (b *Broker) addBucketDamage(u *quirev1.NodeUsage) {
	if b.tier == nil {
		return
	}
	if topic, cause := b.tier.Damage(); topic != nil {
		u.BucketDamageTopic, u.BucketDamage = topic.Name.Short(), strings.ToValidUTF8(cause, "?")
	}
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
