//go:build oracle

package kafkaoracle

import (
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// kafkaRetryWindow is the number of a producer's last batches whose retries Kafka recognizes.
const kafkaRetryWindow = 5

// logScenario is a random mix of writes, reads and trims on one topic.
type logScenario struct {
	*run
	topic      string
	partitions int32
	codecs     []codec
	producers  []*producer
}

func playLog(r *run) {
	// Old versions of Fetch cannot carry zstd, so one of the topics has none.
	for _, allowed := range [][]codec{codecs, codecsWithout(zstdCodec)} {
		l := &logScenario{run: r, partitions: int32(r.between(1, 3)), codecs: allowed, producers: []*producer{r.newProducer(), r.newProducer()}}
		l.topic = r.createTopic(l.partitions, pick(r, "segment.bytes=1000000", "segment.bytes=100000000")).topic
		l.playSteps(150)
		l.poll()
		l.askForSession()
		for i := range l.partitions {
			r.readAll(partition{l.topic, i}, "at the end")
		}
	}
}

func (l *logScenario) playSteps(n int) {
	steps := []func(){
		l.produceBatches, l.produceBatches, l.produceBatches, l.produceBatches, l.retry, l.breakSequence,
		l.fetchPartitions, l.fetchPartitions, l.readSome, l.readSome, l.seekTime, l.seekTime, l.trimSome,
	}
	for range n {
		pick(l.run, steps...)()
	}
}

func codecsWithout(left codec) (list []codec) {
	for _, c := range codecs {
		if c.number != left.number {
			list = append(list, c)
		}
	}
	return list
}

func (l *logScenario) anyPartition() partition { return partition{l.topic, l.Int32N(l.partitions)} }

func (l *logScenario) anyBatch() batch { return l.randomBatch(pick(l.run, l.codecs...)) }

// anyOffset returns an offset within a partition's bounds, or sometimes just outside them.
func (l *logScenario) anyOffset(p partition) int64 {
	start, end := l.bounds(p)
	if l.oneIn(4) {
		return pick(l.run, start-1, start, end, end+1)
	}
	return start + l.Int64N(end-start+1)
}

func (l *logScenario) anyFetch(p partition, offset int64) fetch {
	f := l.newFetch(p, offset)
	if len(l.codecs) < len(codecs) {
		f.version = l.version(kmsg.Fetch, 0)
	}
	return f
}

func (l *logScenario) produceBatches() {
	acks, by := pick[int16](l.run, 0, 1, -1), (*producer)(nil)
	if l.oneIn(2) {
		acks, by = -1, pick(l.run, l.producers...)
	}
	var writes []write
	for _, i := range l.Perm(int(l.partitions))[:l.between(1, int(l.partitions))] {
		w := write{partition{l.topic, int32(i)}, l.anyBatch()}
		if by != nil {
			w = by.next(w.partition, w.batch)
		}
		writes = append(writes, w)
	}
	l.stopIfDiverged(l.produce(acks, writes...))
}

// recent returns a producer and its last batches for a partition.
func (l *logScenario) recent(p partition) (*producer, []batch) {
	by := pick(l.run, l.producers...)
	return by, by.sent[p][max(len(by.sent[p])-kafkaRetryWindow, 0):]
}

func (l *logScenario) retry() {
	p := l.anyPartition()
	if _, recent := l.recent(p); len(recent) > 0 {
		b := pick(l.run, recent...)
		b.description += ", again"
		l.stopIfDiverged(l.produce(-1, write{p, b}))
	}
}

// breakSequence sends a batch that does not continue its producer's last one.
func (l *logScenario) breakSequence() {
	p := l.anyPartition()
	by, recent := l.recent(p)
	if len(recent) == 0 {
		return
	}
	next, b := by.nextSequence(p), l.anyBatch()
	switch l.IntN(4) {
	case 0:
		b = by.number(b, by.epoch, next+int32(l.between(1, 3)))
	case 1:
		b = by.number(b, by.epoch+1, next)
	case 2:
		b = by.number(b, max(by.epoch-1, 0), next+1)
	case 3:
		by.epoch, by.sent = by.epoch+1, map[partition][]batch{}
		b = by.next(p, b).batch
	}
	l.stopIfDiverged(l.produce(-1, write{p, b}))
}

func (l *logScenario) fetchPartitions() {
	f := l.anyFetch(l.anyPartition(), 0)
	f.offsets = nil
	for _, i := range l.Perm(int(l.partitions))[:l.between(1, int(l.partitions))] {
		f.offsets = append(f.offsets, fetchOffset{int32(i), l.anyOffset(partition{l.topic, int32(i)})})
	}
	l.fetchOnce(f)
}

func (l *logScenario) readSome() {
	p := l.anyPartition()
	_, end := l.bounds(p)
	from := l.anyOffset(p)
	l.read(l.anyFetch(p, from), min(end, from+int64(l.between(1, 500))))
}

func (l *logScenario) seekTime() {
	l.seek(l.anyPartition(), pick(l.run, l.randomTime(), l.randomTime()+1, l.start+59_000, 0, latest, earliest, highestTime))
}

func (l *logScenario) trimSome() {
	if p := l.anyPartition(); l.oneIn(2) {
		l.trim(p, pick(l.run, l.anyOffset(p), l.anyOffset(p)/2, l.anyOffset(p)/2, latest))
		l.seek(p, earliest)
	}
}

// poll checks that a fetch at the end of a partition waits, and returns as soon as another connection writes.
func (l *logScenario) poll() {
	p, b := l.anyPartition(), l.anyBatch()
	_, end := l.bounds(p)
	f, writer := l.anyFetch(p, end), l.IntN(3)
	f.minBytes, f.waitMillis = 1, 20_000
	l.compare(fmt.Sprint(f, ", waiting for ", b.description), func(s *side) facts {
		req, other := f.request(s), &conn{addr: s.addrs[writer%len(s.addrs)]}
		defer other.close()
		check(s.conn().send(req))
		_, err := other.roundTrip(produceRequest(s, firstZstdProduceVersion, -1, write{p, b}))
		check(err)
		written := time.Now()
		resp, err := s.conn().receive(req)
		check(err)
		batches := splitBatches(resp.(*kmsg.FetchResponse).Topics[0].Partitions[0].RecordBatches)
		return facts{"batches": fmt.Sprint(len(batches)), "waited on": fmt.Sprint(time.Since(written) > 10*time.Second)}
	})
}

func (l *logScenario) askForSession() {
	f := l.newFetch(l.anyPartition(), 0)
	l.requestEach("a new session", func(s *side) kmsg.Request {
		s.catchUp(f)
		req := f.request(s)
		req.SessionEpoch = 0
		return req
	})
}
