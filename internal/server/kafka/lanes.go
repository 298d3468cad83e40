package kafka

import (
	"bytes"
	"context"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/server/api"
)

const (
	// connectionShares is how many connections it takes to fill the memory for batches, or for numbering them. One
	// producer of a stalled partition therefore does not hold up all others.
	connectionShares = 4
	// laneBytes is the memory of an idle lane that keeps its numbering.
	laneBytes = 320
)

// appender submits one attempt of a batch to its partition; see api.KafkaTarget.
type appender interface {
	Append(b api.KafkaBatch, done func(api.KafkaAppended))
}

// lanes drives the lanes of one connection. Only the connection's reader may call submit and flush. While it waits for room in a
// lane, the connection reads nothing, which slows the producer down.
//
// Resending needs neither the reader nor the responder, and reserves no memory, so the memory of batches always drains.
type lanes struct {
	// open is canceled when the connection is killed. A client that merely closes it cancels nothing that it has sent.
	open   context.Context
	memory *memory
	// prepareToBlock is called before submit waits, and must call flush.
	prepareToBlock func()

	mu sync.Mutex
	// changed is signaled when batches are completed.
	changed sync.Cond
	// byKey holds the lanes that have batches or a numbering, and numberings the memory of the latter.
	byKey      map[laneKey]*drivenLane
	numberings int64
	bytes      int
	// unflushed lists the lanes that have received batches since the last flush.
	unflushed []*drivenLane
	// blocked holds the partitions for which the client has to retry a batch. The connection is closed after that
	// response, because the retry may go to another node, and this one would never learn of it.
	blocked map[partitionKey]bool
}

type partitionKey struct {
	topic     string
	partition int32
}

type laneKey struct {
	partitionKey
	producer int64
}

type drivenLane struct {
	lane
	key laneKey
	// sending is set while a goroutine submits the lane's attempts, and scheduled while a timer will start one. unflushed
	// is set while the lane is in that list.
	sending, scheduled, unflushed bool
}

func newLanes(open context.Context, m *memory, prepareToBlock func()) *lanes {
	ls := &lanes{open: open, memory: m, prepareToBlock: prepareToBlock, byKey: map[laneKey]*drivenLane{}, blocked: map[partitionKey]bool{}}
	ls.changed.L = &ls.mu
	return ls
}

// close releases the memory of the lanes. All batches must have been completed.
func (ls *lanes) close() { ls.memory.numberings.Release(ls.numberings) }

// submit waits until there is room for b, and adds it to its lane. Unless it returns an error, b.done is called exactly once,
// provided that flush is called.
func (ls *lanes) submit(b *laneBatch) error {
	key := laneKey{partitionKey{b.Topic, b.Partition}, max(b.ProducerID, -1)}
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if !ls.hasRoom(key, b) {
		ls.mu.Unlock()
		ls.prepareToBlock()
		ls.mu.Lock()
	}
	for !ls.blocked[key.partitionKey] && !ls.hasRoom(key, b) {
		ls.changed.Wait()
	}
	if ls.blocked[key.partitionKey] {
		return errBlocked
	}
	l := ls.byKey[key]
	if l == nil {
		l = &drivenLane{lane: newLane(ls.newNumbering(key)), key: key}
		ls.byKey[key] = l
	}
	l.add(b, time.Now())
	ls.bytes += b.bytes
	if !l.unflushed {
		l.unflushed, ls.unflushed = true, append(ls.unflushed, l)
	}
	return nil
}

// flush sends the batches that have been submitted, without blocking. Batches that reach their partitions in quick succession share
// a group commit, whereas each would start its own if the next had to be decompressed first.
func (ls *lanes) flush() {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	for _, l := range ls.unflushed {
		l.unflushed = false
		ls.send(l)
	}
	clear(ls.unflushed)
	ls.unflushed = ls.unflushed[:0]
}

func (ls *lanes) hasRoom(key laneKey, b *laneBatch) bool {
	if ls.bytes > 0 && int64(ls.bytes+b.bytes) > ls.memory.batches.Size()/connectionShares {
		return false
	}
	l := ls.byKey[key]
	return l == nil || l.hasRoom(b)
}

// newNumbering returns nil if the producer is idempotent, or if there is no memory for a numbering.
func (ls *lanes) newNumbering(key laneKey) *numbering {
	all := ls.memory.numberings
	if key.producer >= 0 || ls.numberings >= all.Size()/connectionShares || !all.TryAcquire(laneBytes) {
		return nil
	}
	ls.numberings += laneBytes
	return &numbering{id: randomProducerID()}
}

// block rejects all later batches for a partition.
func (ls *lanes) block(topic string, partition int32) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	ls.blocked[partitionKey{topic, partition}] = true
}

// send submits the attempts of a lane that are due, unless another goroutine is doing so. The caller must hold the lock,
// which send releases during each submission.
func (ls *lanes) send(l *drivenLane) {
	if l.sending {
		return
	}
	l.sending = true
	for {
		b, attempt := l.next(time.Now())
		if b == nil {
			break
		}
		resend := b.attempts > 1
		ls.mu.Unlock()
		if resend {
			attempt.Pieces = clonePieces(attempt.Pieces) // replication may still be sending the first attempt
		}
		b.target.Append(attempt, func(res api.KafkaAppended) { ls.finish(l, b, res) })
		ls.mu.Lock()
	}
	l.sending = false
	ls.schedule(l)
}

func clonePieces(pieces [][]byte) (clones [][]byte) {
	for _, piece := range pieces {
		clones = append(clones, bytes.Clone(piece))
	}
	return clones
}

// schedule starts a timer for the lane's next attempt, if it has one. The caller must hold the lock.
func (ls *lanes) schedule(l *drivenLane) {
	if l.sending || l.scheduled || l.unflushed || l.sendable() < 0 {
		return
	}
	l.scheduled = true
	time.AfterFunc(max(time.Until(l.resumeAt), 0), func() {
		ls.mu.Lock()
		defer ls.mu.Unlock()
		l.scheduled = false
		ls.send(l)
	})
}

// finish receives the outcome of an attempt. It runs on the broker's goroutines, so it leaves further attempts to a timer.
func (ls *lanes) finish(l *drivenLane, b *laneBatch, res api.KafkaAppended) {
	ls.mu.Lock()
	completed := l.finish(b, res, time.Now(), ls.open.Err() != nil)
	for _, b := range completed {
		ls.bytes -= b.bytes
		if err := b.result.Err; err != nil && isTransient(err) {
			ls.blocked[l.key.partitionKey] = true
		}
	}
	if len(l.queue) == 0 && l.numbering == nil {
		delete(ls.byKey, l.key)
	}
	ls.schedule(l)
	ls.changed.Signal()
	ls.mu.Unlock()
	for _, b := range completed {
		b.done(b.result)
	}
}
