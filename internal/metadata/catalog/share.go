package catalog

// PerPartition returns each partition's share of a size limit of the topic, rounded up. Without partitions, it returns the limit.
func (s *Settings) PerPartition(limit uint64) uint64 {
	n := uint64(max(s.Partitions, 1))
	return (limit + n - 1) / n
}

// maxSizeLimit is the highest value of retention-bytes and retention-hold-bytes.
const maxSizeLimit = 1 << 50

// WithPartitions returns the settings of a topic that has grown to n partitions, each with the same share of the size limits as before.
func (s Settings) WithPartitions(n uint32) Settings {
	for _, limit := range []*uint64{&s.RetentionBytes, &s.RetentionHoldBytes} {
		*limit = min(s.PerPartition(*limit)*uint64(n), maxSizeLimit)
	}
	s.Partitions = n
	return s
}
