package httpfront

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/producers"
)

// A retried request is applied once if the client identifies it in one of two ways:
//
//   - Idempotency-Key is the message ID of a single write. For an upload it names a short-lived producer.
//   - Producer-Id, Producer-Epoch and Producer-Seq number the requests of one program.

// producerWindow is the number of requests that a producer may have in flight. A sequence number further behind
// the newest one is treated as already applied.
const producerWindow = 1000

// maxIDBytes limits the length of Idempotency-Key and Producer-Id.
const maxIDBytes = producers.MaxMessageIDBytes

// idempotencyKey returns the Idempotency-Key header, or "" if there is none. It strips the quotes that the IETF
// draft prescribes.
func (q *request) idempotencyKey() (string, error) {
	id := strings.Trim(q.Header.Get("Idempotency-Key"), `"`)
	if len(id) > maxIDBytes {
		return "", invalid("Idempotency-Key must be at most %d bytes, got %d", maxIDBytes, len(id))
	}
	if id != "" && q.Header.Get("Producer-Id") != "" {
		return "", invalid("Idempotency-Key and Producer-Id cannot be used together")
	}
	return id, nil
}

// producer parses the Producer-Id, Producer-Epoch and Producer-Seq headers. It returns nil if the request has
// none of them.
func (q *request) producer() (*batch.Producer, error) {
	id, epoch, seq := q.Header.Get("Producer-Id"), q.Header.Get("Producer-Epoch"), q.Header.Get("Producer-Seq")
	if id == "" && epoch == "" && seq == "" {
		return nil, nil
	}
	if id == "" || len(id) > maxIDBytes || seq == "" {
		return nil, invalid("producer headers must include a Producer-Id of 1 to %d bytes and a Producer-Seq; Producer-Epoch is optional", maxIDBytes)
	}
	session, err := ordinal("Producer-Epoch", epoch)
	if err != nil {
		return nil, err
	}
	sequence, err := ordinal("Producer-Seq", seq)
	if err != nil {
		return nil, err
	}
	return newProducer(producers.NamedID(xxh3.HashString128("http\x00"+id).Bytes()), session, sequence), nil
}

// ordinal parses a zero-based header value and converts it to the broker's one-based numbering. An empty value
// counts as 0.
func ordinal(name, text string) (uint64, error) {
	if text == "" {
		return 1, nil
	}
	n, err := strconv.ParseUint(text, 10, 63)
	if err != nil {
		return 0, invalid("%s must be a non-negative integer, got %q", name, text)
	}
	return n + 1, nil
}

func newProducer(id batch.ProducerID, session, sequence uint64) *batch.Producer {
	floor := sequence - min(sequence, producerWindow)
	return &batch.Producer{ID: id, Session: session, First: sequence, Floor: floor, Prev: floor, KeyRange: keyspace.Full()}
}

// setDeduplication applies Idempotency-Key or the producer headers to w. The key and the kind of change must
// already be set.
func (q *request) setDeduplication(w *leader.KeyWrite) error {
	id, err := q.idempotencyKey()
	if err != nil {
		return err
	}
	if id == "" {
		w.Number, err = q.producer()
		return err
	}
	// Nodes below feature level 4 derive this producer from the key, so a retry is detected across an upgrade.
	text := q.Method + "\x00" + q.route.path + "\x00" + id + "\x00" + string(w.Key)
	w.Number = newProducer(producers.RandomID(xxh3.HashString128(text).Bytes()), 1, 1)
	return w.Identify([]byte(id))
}

// reportDeduplication sets the response headers that show whether the request was a duplicate, and whether the
// range had to drop message IDs early.
func (q *request) reportDeduplication(repeated bool, shortWindow time.Duration) {
	if repeated {
		q.w.Header().Set("Quire-Repeated", "true")
	}
	if shortWindow > 0 {
		q.w.Header().Set("Quire-Duplicate-Window", strconv.Itoa(int(shortWindow/time.Second)))
	}
}

// appendWindowWarning adds the warning about a short duplicate window to an open JSON object.
func appendWindowWarning(object []byte, shortWindow time.Duration) []byte {
	if shortWindow == 0 {
		return object
	}
	return fmt.Appendf(object, `,"warning":"the range has too many message IDs, and detects duplicates only for %v"`, shortWindow.Round(time.Millisecond))
}

func tagOf(version string) string { return `"` + version + `"` }
