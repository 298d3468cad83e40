package kafka

import (
	"sync"

	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/status"
)

// maxWindowPieces is how many of a producer's last batches a partition recognizes when they are retried.
const maxWindowPieces = 64

var errBlocked = status.New(status.Unavailable, "an earlier batch for this partition must be retried first")

// window keeps the batches of idempotent producers in order while several are in flight on a connection.
//
// A partition rejects a gap in the sequence of a producer that it knows, but lets a new producer start anywhere. A batch
// that overtook the producer's first one would therefore be stored, and the first would be lost. So a batch is marked
// as pipelined while its predecessor has no outcome, and is not submitted once its predecessor has to be retried. The
// connection is then closed, since the retry may go to another node and this one would never learn of it.
//
// The zero value is ready for use. Only one goroutine may call enter.
type window struct {
	mu sync.Mutex
	// partitions has an entry while batches are in flight, and for ever once it is blocked.
	partitions map[partitionKey]partitionWindow
	// freed, if not nil, is closed when the next batch leaves.
	freed chan struct{}
}

type partitionKey struct {
	topic     string
	partition int32
	producer  int64
}

type partitionWindow struct {
	pieces  int
	blocked bool
}

// windowEntry is a batch in flight.
type windowEntry struct {
	key    partitionKey
	pieces int
}

func entryOf(b *api.KafkaBatch) windowEntry {
	return windowEntry{partitionKey{b.Topic, b.Partition, b.ProducerID}, len(b.Pieces)}
}

// enter waits until b may be submitted, and sets b.Pipelined. After success, the caller must call leave.
func (w *window) enter(b *api.KafkaBatch) error {
	if b.ProducerID < 0 {
		return nil
	}
	e := entryOf(b)
	w.mu.Lock()
	defer w.mu.Unlock()
	for p := w.partitions[e.key]; p.pieces > 0 && p.pieces+e.pieces > maxWindowPieces; p = w.partitions[e.key] {
		freed := make(chan struct{})
		w.freed = freed
		w.mu.Unlock()
		<-freed // every append ends within the broker's timeout
		w.mu.Lock()
	}
	p := w.partitions[e.key]
	if p.blocked {
		return errBlocked
	}
	if w.partitions == nil {
		w.partitions = map[partitionKey]partitionWindow{}
	}
	b.Pipelined = p.pieces > 0
	w.partitions[e.key] = partitionWindow{pieces: p.pieces + e.pieces}
	return nil
}

// leave records the outcome of a batch, and reports whether its partition is blocked.
func (w *window) leave(e windowEntry, err error) (blocked bool) {
	if e.key.producer < 0 {
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	p := w.partitions[e.key]
	p.pieces -= e.pieces
	p.blocked = p.blocked || err != nil && isTransient(err)
	if w.partitions[e.key] = p; p == (partitionWindow{}) {
		delete(w.partitions, e.key)
	}
	if w.freed != nil {
		close(w.freed)
		w.freed = nil
	}
	return p.blocked
}
