package client

import (
	"time"

	"github.com/quirelog/quire/internal/state/producers"
)

// PutOption is the same type as [WriteOption].
type PutOption = WriteOption

// MessageID makes a put, delete, add or touch idempotent. A later write of the same kind, to the same key
// and with the same ID changes nothing and returns the result of the first, whichever program sends it.
// A queue worker that passes its job's ID therefore adds to a counter exactly once per job.
//
// The ID has 1 to 255 bytes and is the same as an Idempotency-Key over HTTP. It is remembered for two
// hours, or for the topic's duplicate-window if that is longer; see [OnShortDuplicateWindow] for the
// limit. For records, use the header [github.com/quirelog/quire/record.MessageID].
func MessageID(id string) PutOption {
	return func(p *put) {
		if id == "" || len(id) > producers.MaxMessageIDBytes {
			p.err = invalid("a message ID must have 1 to %d bytes, got %d", producers.MaxMessageIDBytes, len(id))
			return
		}
		p.m.MessageId = []byte(id)
	}
}

// OnShortDuplicateWindow sets a function that is called when a write with a message ID succeeds on a
// range that had to drop IDs early. A range keeps 1,048,576 IDs. When more arrive within the duplicate
// window, it detects duplicates only for the time covered; `quire topic split` adds capacity.
//
// The function is called for every such write, possibly from several goroutines, and must not block.
func OnShortDuplicateWindow(f func(topic string, covered time.Duration)) Option {
	return func(cfg *config) { cfg.onShortWindow = f }
}

func (c *Client) reportShortWindow(topic string, micros uint64) {
	if micros > 0 && c.cfg.onShortWindow != nil {
		c.cfg.onShortWindow(topic, time.Duration(micros)*time.Microsecond)
	}
}
