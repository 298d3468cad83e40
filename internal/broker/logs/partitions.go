package logs

import (
	"context"
	"reflect"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/status"
)

const (
	// confirmTimeout is how long a fetch waits for the leaders of the partitions that it reads for the first time, and
	// reconfirmTimeout how long for one that has failed before. The other partitions of the fetch wait too.
	confirmTimeout   = 2 * time.Second
	reconfirmTimeout = 250 * time.Millisecond
	// maxConfirms limits the leaders that one fetch asks at a time.
	maxConfirms = 256
	// maxSparePositions is how many partitions a PartitionFetcher remembers beyond twice those of its last fetch.
	maxSparePositions = 1024
)

// PartitionFetcher serves the fetches of one Kafka connection. It is not safe for concurrent use. The zero value is ready.
//
// A partition without new records costs a fetch one comparison with its high watermark, and no request to another node. That
// watermark is confirmed with the leader when the connection first reads the partition, and whenever it asks for an offset
// beyond it. Otherwise a lagging node would make a consumer stop early, or reset its position and skip records.
type PartitionFetcher struct {
	positions map[ident.RangeID]*position
	// turn rotates the partition that is read first, so that each gets a share of the byte limit.
	turn int
}

// position is what a connection remembers about one partition.
type position struct {
	mark              logreader.Bookmark
	confirmed, failed bool
}

// PartitionFetch is the request and the result for one partition.
type PartitionFetch struct {
	Partition topics.Partition
	// MaxBytes limits the size of the records as they are sent. The fetch reads from Next on.
	MaxBytes int
	logreader.PartitionRead
	// Err is the partition's error. If the caller sets it, the other fields are ignored.
	Err error

	position *position
}

// Fetch reads until it has minBytes, a partition fails, or wait has passed. The limits apply to the bytes that are sent, and the
// first batch may exceed them. The caller must release each element of parts.
func (f *PartitionFetcher) Fetch(ctx context.Context, parts []PartitionFetch, minBytes, maxBytes int, wait time.Duration) {
	expired := time.NewTimer(min(wait, logreader.MaxWait))
	defer expired.Stop()
	watched := f.prepare(parts)
	confirm(ctx, parts)
	f.turn++
	for {
		cases := []reflect.SelectCase{receive(ctx.Done()), receive(expired.C)}
		for _, t := range watched {
			cases = append(cases, receive(t.Log().Notifier.Watch()))
		}
		if f.read(parts, minBytes, maxBytes) || wait <= 0 {
			return
		}
		if chosen, _, _ := reflect.Select(cases); chosen < 2 {
			return
		}
	}
}

func receive(channel any) reflect.SelectCase {
	return reflect.SelectCase{Dir: reflect.SelectRecv, Chan: reflect.ValueOf(channel)}
}

// prepare finds the position of each partition, and returns the distinct topics.
func (f *PartitionFetcher) prepare(parts []PartitionFetch) (list []*topics.Topic) {
	if f.positions == nil || len(f.positions) > 2*len(parts)+maxSparePositions {
		f.positions = map[ident.RangeID]*position{}
	}
	seen := map[*topics.Topic]bool{}
	for i := range parts {
		p := &parts[i]
		if p.Err != nil {
			continue
		}
		if t := p.Partition.Topic(); !seen[t] {
			t.Refresh()
			seen[t], list = true, append(list, t)
		}
		id := p.Partition.Range().ID
		if p.position = f.positions[id]; p.position == nil {
			p.position = new(position)
			f.positions[id] = p.position
		}
	}
	return list
}

// confirm asks the leaders of the partitions whose known high watermarks cannot be trusted, and then checks all offsets.
func confirm(ctx context.Context, parts []PartitionFetch) {
	var asked errgroup.Group
	asked.SetLimit(maxConfirms)
	began := time.Now()
	var waiting []*PartitionFetch
	for i := range parts {
		p := &parts[i]
		if p.Err != nil {
			continue
		}
		_, end := p.Partition.Bounds()
		if p.position.confirmed && p.Next <= end && !p.Partition.Degraded() || p.Partition.Current() {
			p.position.confirmed, p.Err = true, p.Partition.CheckOffset(p.Next)
			continue
		}
		deadline := began.Add(confirmTimeout)
		if waiting = append(waiting, p); p.position.failed {
			deadline = began.Add(reconfirmTimeout)
		}
		asked.Go(func() error {
			ctx, cancel := context.WithDeadlineCause(ctx, deadline, leader.ErrNoLeader)
			defer cancel()
			p.Err = p.Partition.Sync(ctx)
			return nil
		})
	}
	_ = asked.Wait() // the goroutines always return nil
	for _, p := range waiting {
		if p.position.confirmed, p.position.failed = p.Err == nil, p.Err != nil; p.Err == nil {
			p.Err = p.Partition.CheckOffset(p.Next)
			continue
		}
		p.Partition.Watch() // the election continues, and the next fetch finds its result
		p.Err = status.New(status.Unavailable, "cannot confirm the end of the partition: %w", p.Err)
	}
}

// read adds the available records to parts, and reports whether the fetch is complete.
func (f *PartitionFetcher) read(parts []PartitionFetch, minBytes, maxBytes int) (complete bool) {
	total, held := 0, 0
	for i := range parts {
		total, held = total+parts[i].Bytes, held+parts[i].Held
	}
	for k := range parts {
		i := (f.turn + k) % len(parts)
		p := &parts[i]
		if p.Err != nil {
			complete = true
			continue
		}
		p.Partition.Watch()
		if total > 0 && max(total, held) >= maxBytes {
			f.turn = i - 1 // the next fetch starts here
			return true
		}
		bytes, buffers, own, left := p.Bytes, p.Held, p.MaxBytes-p.Bytes, maxBytes-total
		err := p.Partition.Read(&p.PartitionRead, &p.position.mark, min(own, left), total == 0)
		total, held = total+p.Bytes-bytes, held+p.Held-buffers
		if err == nil && p.Partition.Topic().Gone() {
			err = status.New(status.TopicNotFound, "topic %q was deleted", p.Partition.Topic().Name())
		}
		if len(p.Slices) == 0 {
			p.Err = err // otherwise the next fetch reports it
		}
		if p.Full && left < own {
			// The response is full. Trying the other partitions would read a batch of each in vain.
			if f.turn = i; len(p.Slices) == 0 {
				f.turn--
			}
			return true
		}
		// Waiting cannot add to a partition that has reached its limit.
		complete = complete || err != nil || p.Full || p.Bytes > 0 && p.Bytes >= p.MaxBytes
	}
	return complete || total >= max(minBytes, 1)
}
