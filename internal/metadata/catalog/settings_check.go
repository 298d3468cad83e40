package catalog

import (
	"maps"

	"github.com/quirelog/quire/internal/format/kafkaconfig"
	"github.com/quirelog/quire/status"
)

// This file has the checks that a broker makes before it proposes a topic's settings. `quire apply` makes the same
// checks for a whole file before it changes anything.

// CheckFor returns an error if no cluster accepts the settings for a topic of the given type.
func (s Settings) CheckFor(t TopicType) error {
	if t == Counter && (s.RetentionAge > 0 || s.RetentionBytes > 0) {
		return status.New(status.InvalidArgument,
			"counter topics do not support retention, which would drop old increments; compaction reclaims their space")
	}
	if err := kafkaconfig.Values(maps.Collect(s.KafkaConfigs.All())).CheckStored(); err != nil {
		return status.New(status.InvalidArgument, "setting kafka-configs: %w", err)
	}
	return checkSettings(t, s)
}

// CheckReplicas rejects a replica count of which the given number of nodes is not a majority.
func CheckReplicas(replicas uint8, nodes int) error {
	if need := int(replicas)/2 + 1; need > nodes {
		return status.New(status.NotSupported,
			"replicas=%d requires at least %d nodes to accept writes, but the cluster has %d: use replicas=auto", replicas, need, nodes)
	}
	return nil
}

// CheckBucket rejects the settings of a tiered topic in a cluster without a bucket.
func (s Settings) CheckBucket(hasBucket bool) error {
	if s.Tiered() && !hasBucket {
		return status.New(status.NotSupported,
			"local-age and local-bytes require a bucket: start every node with --bucket s3://BUCKET/PREFIX, or set both to 0")
	}
	return nil
}

// CheckZones rejects a hard spread-min that exceeds the number of the cluster's zones.
func (s Settings) CheckZones(zones int) error {
	if s.SpreadSoft || zones >= int(s.SpreadMin) {
		return nil
	}
	return status.New(status.TooFewZones, "spread-min=%d requires that many distinct values of the node attribute %s, but the nodes have %d",
		s.SpreadMin, quote(s.Spread), zones)
}
