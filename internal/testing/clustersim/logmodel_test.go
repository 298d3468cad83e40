//go:build simruntime

package clustersim

import (
	"context"
	"fmt"
	"hash/crc32"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
)

// logModel knows what was sent to a log. Records are numbered in the order in which they were sent.
type logModel struct {
	w        *world
	topic    string
	sent     int
	acked    []int
	rejected map[int]error
	// shortened is set if retention or trims remove records, so that readers may get gaps.
	shortened bool
	// writes describes the records of logs whose writers share keys. In other logs, each key has one writer and one session.
	writes map[int]write
	// places has the partitions and offsets that Kafka clients have seen.
	places  map[int]kafkaPlace
	growths []*growth
	removals
	kafkaTxns
}

// unknownPartition stands for the partition that Quire's own hash chooses for a key.
const unknownPartition = -1

// line is a key in one partition. A record that was acknowledged precedes those of its line that were sent afterwards.
type line struct {
	key       string
	partition int32
}

// sequence is the part of a line that one producer, connection or request has sent. It keeps its order in any case.
type sequence struct {
	session string
	line
}

// write describes a record that was sent.
type write struct {
	sequence
	time     time.Time // zero if the broker chooses it
	checksum uint32
	at       time.Time // when it was sent
	// pinned is set if the writer chose the partition.
	pinned, tombstone bool
	// effect is set if the record is the effect of a native transaction.
	effect bool
	// ackedAt is the number of records that had been sent when this one was acknowledged, or zero.
	ackedAt int
	// follows is the number of a record without which this one must not be stored, or zero.
	follows int
}

// traceHeader is the only header that the workloads send.
const traceHeader = "trace"

func checksum(r record.Record) uint32 {
	sum := crc32.Update(crc32.ChecksumIEEE(r.Key), crc32.IEEETable, r.Value)
	for _, h := range r.Headers {
		if h.Key == traceHeader {
			sum = crc32.Update(sum, crc32.IEEETable, h.Value)
		}
	}
	return sum
}

// precedes reports whether every reader must get record a before record b.
func (l *logModel) precedes(a, b int) bool {
	x, y := l.writes[a], l.writes[b]
	return x.sequence == y.sequence && a < b || x.line == y.line && x.ackedAt > 0 && x.ackedAt < b
}

func (w *world) modelOf(topic string) *logModel {
	return &logModel{
		w: w, topic: topic, rejected: map[int]error{}, writes: map[int]write{}, places: map[int]kafkaPlace{},
		removals:  removals{byKey: map[string][]int{}, erasable: map[string]int{}, erasedAt: map[int]time.Time{}},
		kafkaTxns: kafkaTxns{committedAt: map[int]time.Time{}, unsettled: map[string]int{}},
	}
}

// emptyLog creates a log without writers.
func (w *world) emptyLog(topic string, settings ...string) *logModel {
	w.createTopic(topic, client.TopicLog, settings...)
	return w.modelOf(topic)
}

// next returns a new record. Its key is unique, because a write whose outcome is unknown may overtake later ones.
func (l *logModel) next() record.Record {
	l.sent++
	return record.Record{Key: fmt.Append(nil, "once", l.sent), Value: value(l.sent)}
}

// written records the outcome of a's write, and reports whether it succeeded.
func (l *logModel) written(a *actor, r record.Record, err error) bool {
	if n := numberOf(r); a.note(err) {
		l.delayed = append(l.delayed, delayedAck{n, len(l.txns)})
		l.releaseAcks()
		if entry, ok := l.writes[n]; ok {
			entry.ackedAt = l.sent
			l.writes[n] = entry
		}
	} else if noEffect(err) {
		l.rejected[n] = err
	}
	return err == nil
}

// write appends a record through a's client, and reports whether that succeeded.
func (l *logModel) write(ctx context.Context, a *actor, r record.Record) bool {
	_, err := a.Produce(ctx, l.topic, r)
	return l.written(a, r, err)
}

// view checks that one reader gets each record once, and in order for each key.
type view struct {
	*logModel
	name      string
	unordered bool
	// kafka is set for a Kafka consumer, and resumed for a reader that continues the work of another.
	kafka, resumed bool
	// wholePartitions is set if the reader gets all records of each partition in their order.
	wholePartitions bool
	seen            map[int]bool
	// last and highest hold the highest number that the reader got in each sequence and line.
	last    map[sequence]int
	highest map[line]int
	missed  uint64
}

func (l *logModel) view(name string) *view {
	return &view{logModel: l, name: name, seen: map[int]bool{}, last: map[sequence]int{}, highest: map[line]int{}}
}

func (v *view) add(r record.Record) {
	n := numberOf(r)
	sent, described := v.writes[n]
	if !described {
		sent.key = string(r.Key)
	} else if r.OriginalID() != "" {
		return // the copy that a redrive appends
	}
	switch last, highest := v.last[sent.sequence], v.highest[sent.line]; {
	case v.seen[n]:
		v.w.failf("duplicate", "%s got record %d of key %s twice", v.name, n, r.Key)
	case n < last && v.keepsOrder(n, last):
		v.w.failf("order", "%s got record %d of key %s after %d", v.name, n, r.Key, last)
	case v.precedes(n, highest) && described && v.keepsOrder(n, highest):
		v.w.failf("order", "%s got record %d of key %s after %d, which was sent after its acknowledgement", v.name, n, r.Key, highest)
	case v.rejected[n] != nil:
		v.w.failf("false-rejection", "%s got record %d, which failed with %v", v.name, n, v.rejected[n])
	case v.wholePartitions && sent.follows != 0 && !v.seen[sent.follows] && !v.mayBeGone(sent.follows):
		v.w.failf("hole", "%s got record %d without record %d, which was sent before it on the same connection", v.name, n, sent.follows)
	case described && (checksum(r) != sent.checksum || r.Deleted != sent.tombstone):
		v.w.failf("content", "%s got record %d with key %s, %d bytes and %d headers, which is not what was sent", v.name, n, r.Key, len(r.Value), len(r.Headers))
	case !r.Time.IsZero() && !sent.time.IsZero() && r.Time.UnixMilli() != sent.time.UnixMilli():
		v.w.failf("content", "%s got record %d with the time %v, want %v", v.name, n, r.Time, sent.time)
	}
	v.seen[n], v.last[sent.sequence], v.highest[sent.line] = true, n, max(n, v.highest[sent.line])
}

func (v *view) gap(g client.Gap) {
	v.w.logf("%s: gap %+v", v.name, g)
	if v.missed += g.Records; !g.Known && g.Records == 0 {
		v.missed += 1 << 30 // a gap of unknown size explains any loss
	}
	if !v.shortened || g.Reason == "lost" {
		v.w.failf("gap", "%s: %v", v.name, g)
	}
}

// has returns an error unless the reader got those of the records that are left, or was notified that it missed as many.
func (v *view) has(records []int) error {
	var missing []int
	for _, n := range records {
		if !v.seen[n] && !v.mayLack(n) {
			missing = append(missing, n)
		}
	}
	if uint64(len(missing)) > v.missed {
		return fmt.Errorf("%s lacks %d of %d acknowledged records, gaps explain %d: %v", v.name, len(missing), len(records), v.missed, missing[:min(8, len(missing))])
	}
	return nil
}

func (v *view) complete(context.Context) error { return v.has(v.acked) }

// addPage adds the response to a fetch. If it claims the end of the log, the reader must have all records that were
// acknowledged before the request.
func (v *view) addPage(page client.FetchResult, ackedBefore []int) {
	if page.Gap != nil {
		v.gap(*page.Gap)
	}
	for _, r := range page.Records {
		v.add(r)
	}
	if err := v.has(ackedBefore); page.AtEnd && err != nil {
		v.w.failf("false-end", "%v", err)
	}
}

// replay reads a whole topic, which must contain the log's records.
func (l *logModel) replay(topic string, unordered bool) (v *view) {
	l.w.eventually("replay", func(ctx context.Context) error {
		v = l.view("a replay of " + topic)
		v.unordered = unordered
		r, err := l.w.admin.Read(ctx, topic, client.FromStart())
		if err != nil {
			return err
		}
		for rec, err := range r.All() {
			if err != nil {
				return err
			}
			v.add(rec)
		}
		return v.complete(ctx)
	})
	return v
}
