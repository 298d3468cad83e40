package catalog

// PerPartition returns each partition's share of a size limit of the topic, rounded up. Without partitions, it returns the limit.
func (s *Settings) PerPartition(limit uint64) uint64 {
	n := uint64(max(s.Partitions, 1))
	return (limit + n - 1) / n
}
