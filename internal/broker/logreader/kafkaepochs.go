package logreader

// Epoch returns the partition's current leader epoch as Kafka clients see it; see catalog.KafkaEpoch.
func (p Partition) Epoch() int32 { return p.Range().KafkaEpoch() }

// EpochAt returns the Kafka epoch of an offset, which must not be negative.
func (p Partition) EpochAt(offset int64) int32 {
	c := p.chain()
	return c.info.KafkaEpochAt(c.active, uint64(offset))
}

// EpochEnd is like catalog.Topic.KafkaEpochEnd. The current epoch ends at the high watermark, so call Sync first for that one.
func (p Partition) EpochEnd(epoch int32) (end int64, last int32) {
	_, end = p.SyncedBounds()
	c := p.chain()
	if epoch == c.active.KafkaEpoch() {
		return end, epoch
	}
	sealed, last := c.info.KafkaEpochEnd(c.active, epoch)
	return int64(sealed), last
}
