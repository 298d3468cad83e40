package cli

import (
	"bufio"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/jsonl"
	"github.com/quirelog/quire/record"
)

// printer writes records to stdout through a buffer. Where somebody follows,
// what is in the buffer is written after a moment, also when nothing comes
// after it.
type printer struct {
	json   bool
	keys   bool
	follow bool
	// versions: the records are of one key, and their versions are printed.
	versions bool
	stderr   io.Writer
	// appendData is [app.appendData].
	appendData func(line, data []byte) []byte
	// isCounter, if not nil, reports whether a record is a change of a counter, whose value is printed in decimal.
	isCounter func(record.Record) bool
	// reader is who takes what a member of a group prints.
	reader pipeReader
	// stop ends the reading: nobody takes what it would print.
	stop func()

	mu    sync.Mutex
	out   *bufio.Writer
	line  []byte
	armed bool
}

// soon is how long a record may stay in the buffer while somebody follows.
const soon = 10 * time.Millisecond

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
	return p.write(append(p.line, '\n'))
}

// recordJSON appends the object of a record.
func recordJSON(dst []byte, rec record.Record, version string) []byte {
	return jsonl.AppendRecord(dst, &rec, version)
}

// gap reports records that are missing: in their place in JSON, on stderr
// otherwise.
func (p *printer) gap(g client.Gap) error {
	if !p.json {
		return tellGap(p.stderr, g)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.write(gapJSON(g))
}

func tellGap(stderr io.Writer, g client.Gap) error {
	_, err := fmt.Fprintf(stderr, "quire: gap: %s\n", g)
	return err
}

// gapJSON is the line of a gap.
func gapJSON(g client.Gap) []byte {
	return append(jsonl.AppendGap(nil, g.Reason, g.Records, g.Known), '\n')
}

// write puts line into the buffer. Its caller holds mu.
func (p *printer) write(line []byte) error {
	if _, err := p.out.Write(line); err != nil {
		return err
	}
	if p.follow && !p.armed {
		p.armed = true
		time.AfterFunc(soon, func() {
			if p.flush() != nil {
				p.stop()
			}
		})
	}
	return nil
}

// flush writes what is in the buffer. An error is kept there and comes back
// with the next write and the next flush.
func (p *printer) flush() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.armed = false
	return p.out.Flush()
}
