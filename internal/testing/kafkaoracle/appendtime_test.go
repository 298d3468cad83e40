//go:build oracle

package kafkaoracle

import (
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// playAppendTimes writes to a topic before, while and after it has LogAppendTime. Each cluster has its own clock, so a time is compared
// as the number of the first Produce response that had it.
func playAppendTimes(r *run) {
	p, producer, times := r.createTopic(1, "retention.ms=-1"), r.newProducer(), map[*side][]int64{}
	r.produce(-1, write{p, newBatch(pick(r, codecs...), message{time: 5})})
	r.replaceConfigs(p.topic, "retention.ms=-1", "message.timestamp.type=LogAppendTime", "message.timestamp.before.max.ms=1000")
	for _, c := range codecs {
		w := producer.next(p, newBatch(c, message{time: 7}, message{time: 2 * r.start, value: r.noise(50)}))
		version := r.version(kmsg.Produce, firstZstdProduceVersion)
		for _, attempt := range []string{"first attempt", "retry"} {
			<-time.After(2 * time.Millisecond)
			r.compare(fmt.Sprint("the append time of ", w.batch.description, ", ", attempt), func(s *side) facts {
				resp := call[*kmsg.ProduceResponse](s, produceRequest(s, version, -1, w))
				at := &resp.Topics[0].Partitions[0].LogAppendTime
				if time.Since(time.UnixMilli(*at)).Abs() < waitTimeout {
					times[s] = append(times[s], *at)
					*at = int64(slices.Index(times[s], *at))
				}
				return s.factsOf(resp)
			})
		}
	}
	r.replaceConfigs(p.topic, "retention.ms=-1")
	r.produce(-1, write{p, newBatch(pick(r, codecs...), message{time: 9})})
	r.readAppendTimes(p, times)
	r.trim(p, int64(r.between(1, 2*len(codecs)-1)))
	r.readAppendTimes(p, times)
}

func (r *run) readAppendTimes(p partition, times map[*side][]int64) {
	const logAppendTime = 1 << 3
	start, end := r.bounds(p)
	f := r.newFetch(p, start)
	f.version = r.newest(kmsg.Fetch)
	r.compare(fmt.Sprint("the append times of ", f), func(s *side) facts {
		result := facts{}
		check(s.consume(f, end, func(b *kmsg.RecordBatch, _ []kmsg.Record) {
			result[fmt.Sprint("batch up to ", b.FirstOffset+int64(b.LastOffsetDelta))] = fmt.Sprint(b.Attributes&logAppendTime, slices.Index(times[s], b.MaxTimestamp))
		}))
		for i, target := range append([]int64{highestTime, 6, 2 * r.start}, times[s]...) {
			found := call[*kmsg.ListOffsetsResponse](s, listOffsetsRequest(firstHighestTimeVersion, p, target)).Topics[0].Partitions[0]
			result[fmt.Sprint("seek ", i)] = fmt.Sprint(found.Offset, slices.Index(times[s], found.Timestamp))
		}
		return result
	})
}
