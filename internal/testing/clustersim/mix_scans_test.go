//go:build simruntime

package clustersim

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// source is the mix's topic or a restored copy of it, with the records that it must have.
type source struct {
	*client.Client
	topic string
	acked []int
	// kafkaSeeds replaces the addresses of the cluster's Kafka ports, if it is not nil.
	kafkaSeeds []string
	// taken is when the backup of a copy began.
	taken time.Time
	// ends has the offset at which each partition of a restored cluster ended in its backup.
	ends []int64
}

func (s source) kafkaOptions() []kgo.Opt {
	if s.kafkaSeeds == nil {
		return nil
	}
	return []kgo.Opt{kgo.SeedBrokers(s.kafkaSeeds...)}
}

// scan reads a source once. It returns the error of a request, and reports a wrong result as a violation.
type scan func(m *mix, ctx context.Context, s source) error

// mixScans run now and then during the faults, at the end, and on a restored copy.
var mixScans = map[string]scan{
	"by-key":        (*mix).scanKey,
	"backward":      (*mix).scanBackward,
	"from-time":     (*mix).scanFromTime,
	"latest-values": (*mix).scanLatest,
	"kafka-seek":    (*mix).scanKafkaTimes,
}

func (m *mix) repeatScan(name string, f scan) {
	w := m.w
	a := &actor{Client: w.client("mix-" + name), w: w, name: "mix-" + name} // it is too rare for the deadlines of actors
	w.writers.Go(func() {
		for sleep(w.writing, between(2*time.Second, 20*time.Second)) {
			ctx, cancel := context.WithTimeout(w.writing, 20*time.Second)
			a.note(f(m, ctx, source{Client: a.Client, topic: m.topic, acked: m.acked}))
			cancel()
		}
	})
	m.finalScan(name, f)
}

func (m *mix) finalScan(name string, f scan) {
	m.w.finally(name, func(ctx context.Context) error {
		return f(m, ctx, source{Client: m.w.admin, topic: m.topic, acked: m.acked})
	})
}

func (s source) read(ctx context.Context, from client.From, opts ...client.ReadOption) ([]record.Record, error) {
	r, err := s.Read(ctx, s.topic, from, opts...)
	if err != nil {
		return nil, err
	}
	return client.Collect(r.All())
}

// checkScan checks the content and the order of the records, and that they include those in want.
func (v *view) checkScan(records []record.Record, want []int) {
	for _, r := range records {
		v.add(r)
	}
	if err := v.has(want); err != nil {
		v.w.failf("scan-incomplete", "%v", err)
	}
}

// ofKey returns those of the records that have the key.
func (m *mix) ofKey(records []int, key string) []int {
	return slices.DeleteFunc(slices.Clone(records), func(n int) bool { return m.writes[n].key != key })
}

func (m *mix) scanAll(ctx context.Context, s source) error {
	began := time.Now()
	records, err := s.read(ctx, client.FromStart())
	if err == nil {
		v := m.view("a replay of " + s.topic)
		v.wholePartitions = true
		v.checkScan(records, s.acked)
		v.checkDeletes(s.acked, began)
		for _, r := range records {
			m.checkNotErased(v.name, r, cmp.Or(s.taken, began))
		}
	}
	return err
}

func (m *mix) scanKey(ctx context.Context, s source) error {
	key := string(m.randomKey())
	records, err := s.read(ctx, client.FromStart(), client.FilterKey([]byte(key)))
	if err != nil {
		return err
	}
	if i := slices.IndexFunc(records, func(r record.Record) bool { return string(r.Key) != key }); i >= 0 {
		m.w.failf("wrong-key", "a read of %s in %s returned a record of %s", key, s.topic, records[i].Key)
	}
	m.view("a read of "+key+" in "+s.topic).checkScan(records, m.ofKey(s.acked, key))
	return nil
}

// scanBackward reads all pages, and looks up one record of each by its ID.
func (m *mix) scanBackward(ctx context.Context, s source) error {
	var records []record.Record
	for before, atStart := client.FromEnd(), false; !atStart; {
		page, err := s.FetchBackward(ctx, s.topic, before, pick(53, 1000))
		if err != nil {
			return err
		}
		for _, item := range page.Items {
			if item.Gap != nil {
				m.w.failf("gap", "a backward read of %s: %v", s.topic, item.Gap)
				return nil
			}
			records = append(records, item.Record)
		}
		if len(page.Items) > 0 {
			item := pick(page.Items...)
			found, err := s.Record(ctx, s.topic, item.ID)
			if status.CodeOf(err) == status.RecordNotFound && m.mayBeGone(numberOf(item.Record)) {
				found.Record = item.Record
			} else if err != nil {
				return err
			}
			if checksum(found.Record) != checksum(item.Record) {
				m.w.failf("wrong-id", "the ID of record %d in %s leads to record %d", numberOf(item.Record), s.topic, numberOf(found.Record))
			}
		}
		before, atStart = client.FromCursor(page.Cursor), page.AtStart
	}
	slices.Reverse(records)
	m.view("a backward read of "+s.topic).checkScan(records, s.acked)
	return nil
}

// scanFromTime compares a read from the append time of some record with a read from the start.
func (m *mix) scanFromTime(ctx context.Context, s source) error {
	all, err := s.read(ctx, client.FromStart())
	if err != nil || len(all) == 0 {
		return err
	}
	at := pick(all...).AppendTime.Add(pick(0, time.Microsecond))
	later, err := s.read(ctx, client.FromTime(at))
	if err != nil {
		return err
	}
	var want []int
	for _, r := range all {
		if !r.AppendTime.Before(at) && r.OriginalID() == "" {
			want = append(want, numberOf(r))
		}
	}
	if i := slices.IndexFunc(later, func(r record.Record) bool { return r.AppendTime.Before(at) }); i >= 0 {
		m.w.failf("seek", "a read of %s from %v returned a record that was appended at %v", s.topic, at, later[i].AppendTime)
	}
	m.view(fmt.Sprint("a read of ", s.topic, " from ", at)).checkScan(later, want)
	return nil
}

// scanLatest gets some keys. No acknowledged write may have replaced the value that it gets.
func (m *mix) scanLatest(ctx context.Context, s source) error {
	for range 4 {
		key, began := m.randomKey(), time.Now()
		item, found, err := s.Cache(s.topic).Get(ctx, key, readOptions()...)
		if err != nil {
			return err
		}
		got := number(item.Value)
		m.checkNotErased("a get in "+s.topic, record.Record{Key: key, Value: item.Value}, cmp.Or(s.taken, began))
		if found && m.writes[got].key != string(key) {
			m.w.failf("wrong-key", "%s in %s has the value of record %d", key, s.topic, got)
		}
		for _, n := range m.ofKey(s.acked, string(key)) {
			if !found && !m.mayBeGone(n) || found && m.precedes(got, n) {
				m.w.failf("stale-read", "%s in %s has the value of record %d after record %d was acknowledged", key, s.topic, got, n)
			}
		}
	}
	return nil
}

// scanKafka returns the records of all partitions, up to the last that the source must have or further.
func (m *mix) scanKafka(ctx context.Context, s source, c *kafkaConsumer) (records []*kgo.Record, err error) {
	a := &actor{w: m.w, name: c.view.name}
	for c.view.has(s.acked) != nil {
		if records = append(records, c.poll(ctx, a)...); ctx.Err() != nil {
			return nil, kafkaStatus(c.view.has(s.acked))
		}
	}
	return records, nil
}

// scanKafkaTimes compares seeks by the producers' times with a scan.
func (m *mix) scanKafkaTimes(ctx context.Context, s source) error {
	c := m.newKafkaConsumer(s, "mix-kafka-seek")
	defer c.Close()
	records, err := m.scanKafka(ctx, s, c)
	for i := 0; i < 4 && len(records) > 0; i++ {
		target := pick(records...)
		partition := slices.DeleteFunc(slices.Clone(records), func(r *kgo.Record) bool { return r.Partition != target.Partition })
		at := target.Timestamp.Add(pick(0, time.Millisecond, -time.Second))
		timestamp := pick(at.UnixMilli(), at.UnixMilli(), highestTime)
		if timestamp == highestTime {
			at = slices.MaxFunc(partition, func(a, b *kgo.Record) int { return a.Timestamp.Compare(b.Timestamp) }).Timestamp
		}
		got, err := c.offsetAt(ctx, s.topic, target.Partition, timestamp)
		if err != nil {
			return kafkaStatus(err)
		}
		if m.hasHoles() {
			m.checkSeekAmongHoles(partition, timestamp, got)
			continue
		}
		// Offsets are indexes of the scan. A record that was appended after it may match as well.
		want := slices.IndexFunc(partition, func(r *kgo.Record) bool { return !r.Timestamp.Before(at) })
		if newer := int(got) >= len(partition) && (want < 0 || timestamp == highestTime); int(got) != want && !newer {
			m.w.failf("kafka-seek", "a seek to %d in partition %d of %s returned offset %d, want %d", timestamp, target.Partition, s.topic, got, want)
		}
	}
	return err
}

// checkSeekAmongHoles compares the result of a seek with a scan of its partition. Either may have met records that the other did not.
func (m *mix) checkSeekAmongHoles(partition []*kgo.Record, timestamp, got int64) {
	found := slices.IndexFunc(partition, func(r *kgo.Record) bool { return r.Offset == got })
	for i, r := range partition {
		better := (got < 0 || r.Offset < got) && r.Timestamp.UnixMilli() >= timestamp
		if timestamp == highestTime {
			better = got < 0 || found >= 0 && r.Timestamp.After(partition[found].Timestamp)
		}
		if better && !m.mayBeGone(numberOf(fromKafka(r))) || i == found && r.Timestamp.UnixMilli() < timestamp {
			m.w.failf("kafka-seek", "a seek to %d in partition %d returned offset %d, but offset %d has the time %d", timestamp, r.Partition, got, r.Offset, r.Timestamp.UnixMilli())
		}
	}
}
