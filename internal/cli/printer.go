package cli

import (
	"bufio"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/format/jsonl"
	"github.com/quirelog/quire/record"
)

// printer writes records to stdout through a buffer. With --follow, a timer flushes the buffer so that records
// appear promptly on a quiet topic.
type printer struct {
	json   bool
	keys   bool
	follow bool
	// versions is set to print each record's version, which requires --key and --json.
	versions bool
	stderr   io.Writer
	// appendData appends a key or value to a line, escaping control characters if stdout is a terminal. See
	// [app.appendData].
	appendData func(line, data []byte) []byte
	// isCounter, if not nil, reports whether a record is a change of a counter, whose value is printed in decimal.
	isCounter func(record.Record) bool
	// recordID, if not nil, returns the ID of the record being printed. It requires --json.
	recordID func() string
	// kafkaPosition, if not nil, returns the partition and offset of that record, if it has them.
	kafkaPosition func() *client.KafkaPosition
	// reader tracks how much of the output has been read from the pipe. Only group members use it.
	reader pipeReader
	// stop cancels the read. It is called when a timed flush fails.
	stop func()

	mu    sync.Mutex
	out   *bufio.Writer
	line  []byte
	armed bool
}

// flushDelay is the longest that a record stays buffered with --follow.
const flushDelay = 10 * time.Millisecond

func (a *app) newPrinter(f consumeFlags, stop func()) *printer {
	return &printer{
		json: a.json, keys: f.format == "kv", follow: f.follow, versions: a.json && f.key != nil,
		stderr: a.stderr, appendData: a.appendData, stop: stop, out: bufio.NewWriterSize(a.stdout, 64<<10),
	}
}

// record prints one record, and its version if that is not empty.
func (p *printer) record(rec record.Record, version string) error {
	counter := p.isCounter != nil && p.isCounter(rec)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.line = p.line[:0]
	if p.keys && !p.json {
		p.line = append(p.appendData(p.line, rec.Key), '\t')
	}
	switch {
	case p.json && counter:
		p.line = jsonl.AppendCounterRecord(p.line, &rec, version)
	case p.json:
		p.line = recordJSON(p.line, rec, version)
	case counter:
		p.line = jsonl.AppendCounterText(p.line, &rec)
	default:
		p.line = p.appendData(p.line, rec.Value)
	}
	if p.kafkaPosition != nil {
		if at := p.kafkaPosition(); at != nil {
			p.line = jsonl.AddKafkaPosition(p.line, at.Partition, at.Offset)
		}
	}
	if p.recordID != nil {
		p.line = jsonl.AddField(p.line, "record_id", p.recordID())
	}
	return p.write(append(p.line, '\n'))
}

// recordJSON appends the JSON encoding of rec to dst.
func recordJSON(dst []byte, rec record.Record, version string) []byte {
	return jsonl.AppendRecord(dst, &rec, version)
}

// gap reports missing records: inline on stdout with --json, and otherwise on stderr.
func (p *printer) gap(g client.Gap) error {
	if !p.json {
		return warnGap(p.stderr, g)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.write(gapJSON(g))
}

func warnGap(stderr io.Writer, g client.Gap) error {
	_, err := fmt.Fprintf(stderr, "quire: gap: %s\n", g)
	return err
}

// gapJSON encodes a gap as a line of JSON.
func gapJSON(g client.Gap) []byte {
	return append(jsonl.AppendGap(nil, g.Reason, g.Records, g.Known), '\n')
}

// write buffers line and, with --follow, schedules a flush. p.mu must be held.
func (p *printer) write(line []byte) error {
	if _, err := p.out.Write(line); err != nil {
		return err
	}
	if p.follow && !p.armed {
		p.armed = true
		time.AfterFunc(flushDelay, func() {
			if p.flush() != nil {
				p.stop()
			}
		})
	}
	return nil
}

// flush writes out the buffer. A write error is sticky: later writes and flushes return it too.
func (p *printer) flush() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.armed = false
	return p.out.Flush()
}
