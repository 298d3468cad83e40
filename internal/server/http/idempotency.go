package httpfront

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/quirelog/quire/internal/server/api"
)

// A retried request is applied once if the client identifies it in one of two ways:
//
//   - Idempotency-Key is the message ID of a single write. For an upload it names a short-lived producer.
//   - Producer-Id, Producer-Epoch and Producer-Seq number the requests of one program.

// idempotency parses the headers that identify a write.
func (q *request) idempotency() (i api.Idempotency, err error) {
	i.MessageID = strings.Trim(q.Header.Get("Idempotency-Key"), `"`) // the IETF draft prescribes the quotes
	name, epoch, seq := q.Header.Get("Producer-Id"), q.Header.Get("Producer-Epoch"), q.Header.Get("Producer-Seq")
	if i.MessageID != "" {
		i.LegacyScope = q.Method + "\x00" + q.route.path
	}
	switch {
	case len(i.MessageID) > api.MaxIDBytes:
		return i, invalid("Idempotency-Key must be at most %d bytes, got %d", api.MaxIDBytes, len(i.MessageID))
	case name == "" && epoch == "" && seq == "":
		return i, nil
	case name != "" && i.MessageID != "":
		return i, invalid("Idempotency-Key and Producer-Id cannot be used together")
	case name == "" || len(name) > api.MaxIDBytes || seq == "":
		return i, invalid("producer headers must include a Producer-Id of 1 to %d bytes and a Producer-Seq; Producer-Epoch is optional", api.MaxIDBytes)
	}
	i.Producer.Name = name
	if i.Producer.Epoch, err = ordinal("Producer-Epoch", epoch); err == nil {
		i.Producer.Sequence, err = ordinal("Producer-Seq", seq)
	}
	return i, err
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

// reportDeduplication sets the response headers that show whether the request was a duplicate, and whether the
// deduplication window is shorter than configured because message IDs were evicted early.
func (q *request) reportDeduplication(repeated bool, shortWindow time.Duration) {
	if repeated {
		q.w.Header().Set("Quire-Repeated", "true")
	}
	if shortWindow > 0 {
		q.w.Header().Set("Quire-Duplicate-Window", strconv.Itoa(int(shortWindow/time.Second)))
	}
}

// appendWindowWarning adds a field to an unfinished JSON object, warning that the deduplication window is
// shorter than configured.
func appendWindowWarning(object []byte, shortWindow time.Duration) []byte {
	if shortWindow == 0 {
		return object
	}
	return fmt.Appendf(object, `,"warning":"the range has too many message IDs, and detects duplicates only for %v"`, shortWindow.Round(time.Millisecond))
}

func tagOf(version string) string { return `"` + version + `"` }
