//go:build oracle

package kafkaoracle

import (
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// firstHighestTimeVersion is the first version of ListOffsets that can ask for the record with the highest time.
const firstHighestTimeVersion = 7

// seek compares the offsets for a time, or for one of the special values.
func (r *run) seek(p partition, target int64) {
	r.t.Helper()
	version, description := r.version(kmsg.ListOffsets, 1), fmt.Sprintf("%s at %+d ms", p, target-r.start)
	if target < r.start/2 {
		description = fmt.Sprint(p, " at ", target)
	}
	if target == highestTime {
		version = r.version(kmsg.ListOffsets, firstHighestTimeVersion)
	} else if (target == latest || target == earliest) && r.oneIn(8) {
		version = 0
	}
	req := listOffsetsRequest(version, p, target)
	req.IsolationLevel = int8(r.IntN(2))
	if target == latest || target == earliest || r.kafkaSeeksExactly(p, req) {
		r.request(description, req)
	}
}

// kafkaSeeksExactly reports whether Kafka's response is a reference. It chooses a segment by its highest time, even if that
// record has been trimmed. It then returns the trimmed record as the highest, and for a time, none instead of one from
// a later segment.
func (r *run) kafkaSeeksExactly(p partition, req *kmsg.ListOffsetsRequest) (exact bool) {
	start, _ := r.bounds(p)
	r.prepare(r.kafka, func() {
		exact = start == 0 || call[*kmsg.ListOffsetsResponse](r.kafka, req).Topics[0].Partitions[0].Offset >= start
	})
	return exact
}

// playSeeks grows a partition past the sizes at which a search changes its method: 8 MiB, the 16 MiB that one entry of
// a time summary covers, and 64 MiB.
func playSeeks(r *run) {
	const valueBytes, perBatch = 20_000, 25
	p := r.createTopic(1, "retention.ms=-1", pick(r, "segment.bytes=5000000", "segment.bytes=40000000", "segment.bytes=1000000000"))
	// The producer's clock is right, ahead or far behind, as in history that has been copied.
	clock := r.start + pick(r, 0, time.Minute, -24*time.Hour).Milliseconds()
	var times []int64
	for _, size := range []int{1 << 20, 10 << 20, 18 << 20, 70 << 20} {
		for len(times)*valueBytes < size {
			messages := make([]message, perBatch)
			for i := range messages {
				clock += int64(r.IntN(20))
				messages[i] = message{time: clock + r.clockError(), value: r.noise(valueBytes)}
				times = append(times, messages[i].time)
			}
			r.stopIfDiverged(r.produce(-1, write{p, newBatch(pick(r, uncompressed, uncompressed, pick(r, codecs...)), messages...)}))
		}
		r.seekAmong(p, times)
	}
	r.trim(p, int64(r.IntN(len(times))))
	r.seekAmong(p, times)
}

// clockError returns by how many milliseconds a record is out of order.
func (r *run) clockError() int64 {
	if r.oneIn(300) {
		return int64(r.between(-5000, 5000))
	}
	return int64(r.between(-30, 30))
}

func (r *run) seekAmong(p partition, times []int64) {
	for range 5 {
		r.seek(p, pick(r, times...)+int64(r.between(-1, 1)))
	}
	last := times[len(times)-1]
	for _, target := range []int64{0, last, last + time.Hour.Milliseconds(), highestTime, earliest, latest} {
		r.seek(p, target)
	}
}
