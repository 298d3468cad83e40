//go:build oracle

package kafkaoracle

import (
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/internal/cli/devcluster"
)

const (
	// burstBytes is three times the 32 MiB that a range may have uncommitted.
	burstBytes = 96 << 20
	// stallTime is shorter than the silence after which a node is considered dead.
	stallTime = 600 * time.Millisecond
)

// burst is a number of connections that each send all their batches for one partition without waiting for responses.
type burst struct {
	partition
	acks int16
	// senders has the batches of each connection. A record's key is the number of its connection and of its batch.
	senders [][]batch
}

func playBursts(r *run) {
	for _, mode := range []struct {
		acks       int16
		idempotent bool
	}{{pick[int16](r, 1, -1), false}, {0, false}, {-1, true}} {
		b := burst{partition: r.createTopic(1), acks: mode.acks, senders: make([][]batch, r.between(4, 6))}
		// Small batches fill the 128 requests that a connection may have in flight, and large ones its 8 MiB.
		payload := r.noise(pick(r, 60_000, 250_000, 900_000))
		count := burstBytes / len(payload) / len(b.senders)
		for i := range b.senders {
			by := r.newProducer()
			for n := range count {
				next := newBatch(uncompressed, message{time: r.start, key: binary.BigEndian.AppendUint16([]byte{byte(i)}, uint16(n)), value: payload})
				if mode.idempotent {
					next = by.next(b.partition, next).batch
				}
				b.senders[i] = append(b.senders[i], next)
			}
		}
		r.compare(fmt.Sprintf("burst: acks=%d, idempotent=%t, %d connections with %d batches of %d bytes",
			mode.acks, mode.idempotent, len(b.senders), count, len(payload)), b.run)
	}
}

func (b burst) run(s *side) facts {
	leader, followers := s.leaderOf(b.partition)
	stop := stallRepeatedly(followers)
	errs := make([]string, len(b.senders))
	var sending sync.WaitGroup
	for i := range b.senders {
		addr := leader
		if i == 0 { // one connection goes to the current node, which may be a follower
			addr = s.conn().addr
		}
		sending.Go(func() { errs[i] = b.send(s, &conn{addr: addr}, b.senders[i]) })
	}
	sending.Wait()
	stop()

	stored := make([][]int, len(b.senders))
	f := fetch{version: 11, topic: b.topic, offsets: []fetchOffset{{b.index, 0}}, maxBytes: 8 << 20, maxPartitionBytes: 8 << 20}
	err := s.consume(f, s.offset(b.partition, latest), func(_ *kmsg.RecordBatch, records []kmsg.Record) {
		for _, rec := range records {
			stored[rec.Key[0]] = append(stored[rec.Key[0]], int(binary.BigEndian.Uint16(rec.Key[1:])))
		}
	})
	if err != nil {
		return facts{errorField: err.Error()}
	}
	result := facts{}
	for i := range stored {
		result[fmt.Sprint("connection ", i)] = fmt.Sprintf("%d batches stored, in order: %t, errors: %s", len(stored[i]), slices.IsSorted(stored[i]), errs[i])
	}
	return result
}

// send pipelines the batches, and then sends the rejected ones again, as a client would. It returns the errors.
func (b burst) send(s *side, c *conn, batches []batch) string {
	const attempts = 3
	errs := map[string]bool{}
	for i := 0; i < attempts && len(batches) > 0; i++ {
		batches = b.pipeline(s, c, batches, errs)
	}
	return fmt.Sprint(slices.Sorted(maps.Keys(errs)))
}

// pipeline sends the batches on a new connection. It returns those that have failed, and adds their errors to errs.
func (b burst) pipeline(s *side, c *conn, batches []batch, errs map[string]bool) (failed []batch) {
	const version = 8
	if err := c.dial(); err != nil {
		errs[err.Error()] = true
		return batches
	}
	defer c.close()
	// The response to this request shows that the broker has handled all before it, also with acks=0.
	last := listOffsetsRequest(1, b.partition, latest)
	var writing sync.WaitGroup
	defer writing.Wait()
	writing.Go(func() { // the reader notices a failed connection
		for _, next := range batches {
			_ = c.send(produceRequest(s, version, b.acks, write{b.partition, next}))
		}
		_ = c.send(last)
	})
	for i := 0; i < len(batches) && b.acks != 0; i++ {
		resp, err := c.receive(&kmsg.ProduceRequest{Version: version})
		if err != nil {
			errs[describeConnectionError(err)] = true
			return append(failed, batches[i:]...)
		}
		if code := resp.(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode; code != 0 {
			errs[errorName(code)], failed = true, append(failed, batches[i])
		}
	}
	if _, err := c.receive(last); err != nil {
		errs[describeConnectionError(err)] = true
	}
	return failed
}

// leaderOf returns the address of a partition's leader, and the processes of the other brokers.
func (s *side) leaderOf(p partition) (addr string, followers []*devcluster.Process) {
	meta := s.metadata(p.topic)
	for _, b := range meta.Brokers {
		if b.NodeID == meta.Topics[0].Partitions[p.index].Leader {
			addr = fmt.Sprint(b.Host, ":", b.Port)
		}
	}
	for i, process := range s.processes {
		if s.addrs[i] != addr {
			followers = append(followers, process)
		}
	}
	return addr, followers
}

// stallRepeatedly pauses processes again and again, as a slow disk would, so that their leader's backlog fills.
func stallRepeatedly(processes []*devcluster.Process) (stop func()) {
	done := make(chan struct{})
	signal := func(s syscall.Signal, wait time.Duration) bool {
		for _, p := range processes {
			_ = p.Signal(s) // the burst notices a process that has exited
		}
		select {
		case <-done:
			return false
		case <-time.After(wait):
			return true
		}
	}
	var stalling sync.WaitGroup
	stalling.Go(func() {
		for signal(syscall.SIGSTOP, stallTime) && signal(syscall.SIGCONT, stallTime) {
		}
		signal(syscall.SIGCONT, 0)
	})
	return func() {
		close(done)
		stalling.Wait()
	}
}
