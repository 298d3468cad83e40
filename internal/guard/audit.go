package guard

import (
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/quirelog/quire/internal/access"
	"github.com/quirelog/quire/status"
)

// Limits of an audit log.
const (
	// MaxAudit is how large its file gets. Then it is renamed to FILE.1, in the place of the one before.
	MaxAudit = 64 << 20
	// Whoever is refused again and again does not push out what others have done: so many refusals are noted a
	// second, after the first ones, and the rest is counted.
	refusalsPerSecond = 10
	refusalsAtOnce    = 100
	// floodPerSecond are those of them that hosts get which are slowed for their refusals: the rest is for other hosts.
	floodPerSecond = 1
	// maxAbout bounds the text of a client in an event. The longest name of a topic fits.
	maxAbout = 750
)

// Event is what somebody has done or was refused.
type Event struct {
	Time time.Time `json:"time"`
	// Who is the name that the client has, or claims to have.
	Who    string `json:"who,omitempty"`
	From   string `json:"from,omitempty"`
	Action string `json:"action"`
	// About is a topic, a node, or somebody's name.
	About string `json:"about,omitempty"`
	// Code is that of the error, ok if there was none.
	Code status.Code `json:"code"`
	// Left counts the refusals before this one that were not noted.
	Left int `json:"left_out,omitempty"`
}

// Audit is a log of who did what: lines of JSON, without values and without secrets.
type Audit struct {
	path  string
	clock func() time.Time
	log   *slog.Logger

	mu              sync.Mutex
	file            *os.File
	size            int64
	refusals, flood *rate.Limiter
	left            int
	failed          bool
	// backlog has the lines that wait for the audit topic.
	backlog backlog
}

// OpenAudit goes on with the file at path, which only its owner reads.
func OpenAudit(path string, clock func() time.Time, log *slog.Logger) (*Audit, error) {
	a := &Audit{path: path, clock: clock, log: log, refusals: rate.NewLimiter(refusalsPerSecond, refusalsAtOnce)}
	a.flood = rate.NewLimiter(floodPerSecond, 1)
	a.backlog.lines = make(chan []byte, maxBacklog)
	if err := a.open(); err != nil {
		return nil, status.New(status.DataReadOnly, "cannot write the audit log: %w", err)
	}
	return a, nil
}

func (a *Audit) open() error {
	f, err := os.OpenFile(a.path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	info, err := f.Stat()
	if err != nil {
		return errors.Join(err, f.Close())
	}
	a.file, a.size = f, info.Size()
	return nil
}

// Close ends the log.
func (a *Audit) Close() error {
	if a == nil {
		return nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.file.Close()
}

// samplesFlood says whether a refusal of a host that is slowed is to be noted, and counts it if not.
func (a *Audit) samplesFlood() bool {
	if a == nil {
		return false
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.flood.AllowN(a.clock(), 1) {
		return true
	}
	a.left++
	return false
}

// note writes an event, and what came of it.
func (a *Audit) note(e Event, err error) {
	if a == nil {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	e.Time = a.clock().UTC()
	if e.Code = status.CodeOf(err); err == nil {
		e.Code = "ok"
	} else if !a.refusals.AllowN(e.Time, 1) {
		a.left++
		return
	} else {
		e.Left, a.left = a.left, 0
	}
	e.Who, e.About = access.Redact(e.Who), access.Redact(e.About)
	e.About = e.About[:min(len(e.About), maxAbout)]
	line, _ := json.Marshal(e) // it has strings, a time and a number
	err = a.write(append(line, '\n'))
	a.backlog.add(line)
	if err != nil && !a.failed {
		a.log.Error("the audit log cannot be written", "file", a.path, "err", err)
	}
	a.failed = err != nil
}

func (a *Audit) write(line []byte) error {
	if a.size+int64(len(line)) > MaxAudit {
		if err := a.file.Close(); err != nil && !errors.Is(err, fs.ErrClosed) {
			return err
		}
		if err := os.Rename(a.path, a.path+".1"); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if err := a.open(); err != nil {
			return err
		}
	}
	n, err := a.file.Write(line)
	if err == nil || a.file.Truncate(a.size) != nil { // a full disk leaves no half line
		a.size += int64(n)
	}
	return err
}
