//go:build oracle

package kafkaoracle

import "fmt"

// playRetention fills one partition far beyond retention.bytes, after the others have received less than that. The systems
// cut their segments in different places, so it compares what the config promises, and not the first offsets.
func playRetention(r *run) {
	const recordBytes, perBatch = 10_000, 10
	limit, partitions := pick(r, 600_000, 1_000_000, 2_000_000), r.between(2, 4)
	topic := r.createTopic(int32(partitions), fmt.Sprint("retention.bytes=", limit), fmt.Sprint("segment.bytes=", limit/5)).topic
	r.racyField = "LogStartOffset"
	written := make([]int, partitions)
	fill := func(p partition, bytes int) {
		for ; written[p.index]*recordBytes < bytes; written[p.index] += perBatch {
			messages := make([]message, perBatch)
			for i := range messages {
				messages[i] = message{time: r.start, value: r.noise(recordBytes)}
			}
			r.stopIfDiverged(r.produce(-1, write{p, newBatch(pick(r, codecs...), messages...)}))
		}
	}
	order := r.Perm(partitions)
	busy := partition{topic, int32(order[0])}
	for _, i := range order[1:] {
		fill(partition{topic, int32(i)}, r.between(limit/2, limit*2/3))
	}
	fill(busy, 3*partitions*limit)

	r.compare(fmt.Sprintf("retention: %d bytes, records written %v", limit, written), func(s *side) facts {
		kept := func(p partition) int { return written[p.index] - int(s.offset(p, earliest)) }
		// Quire lets a partition use the room that the others leave.
		await(r.t, "retention in "+s.name, func() bool { return kept(busy)*recordBytes <= (partitions+1)*limit })
		result := facts{}
		for i := range partitions {
			promised := min(written[i], limit/recordBytes*95/100) // the limit includes each system's overhead
			result[fmt.Sprint("partition ", i)] = fmt.Sprintf("keeps %d of its last %d records", min(kept(partition{topic, int32(i)}), promised), promised)
		}
		return result
	})
	r.read(r.newFetch(busy, int64(written[busy.index]-limit/recordBytes/2)), int64(written[busy.index]))
	r.fetchOnce(r.newFetch(busy, 0))
}
