package authz

import (
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/status"
)

// Limits of the audit log.
const (
	// MaxAudit is the size at which the audit file is rotated. It is renamed to FILE.1, replacing the previous
	// one.
	MaxAudit = 64 << 20
	// Failures are rate-limited so that a client that is rejected repeatedly cannot push other events out of
	// the log. Failures beyond failuresPerSecond and failureBurst are only counted.
	failuresPerSecond = 10
	failureBurst      = 100
	// floodPerSecond limits how many failures per second are logged for hosts that are throttled after repeated
	// failures. It is below failuresPerSecond, so that the failures of other hosts are still logged.
	floodPerSecond = 1
	// maxAboutBytes limits the client-supplied text in an event. It fits the longest topic name.
	maxAboutBytes = 750
)

// Event is an entry in the audit log: an action that a client performed or was denied.
type Event struct {
	Time time.Time `json:"time"`
	// Who is the client's identity, or the name that it presented.
	Who    string `json:"who,omitempty"`
	From   string `json:"from,omitempty"`
	Action string `json:"action"`
	// About is the object of the action: a topic, a node or an identity.
	About string `json:"about,omitempty"`
	// Code is the error code, or "ok" on success.
	Code status.Code `json:"code"`
	// Left is the number of preceding events that were omitted.
	Left int `json:"left_out,omitempty"`
}

// Audit is an audit log in JSON Lines format. It never contains record values or secrets.
type Audit struct {
	path  string
	clock func() time.Time
	log   *slog.Logger

	mu              sync.Mutex
	file            *os.File
	size            int64
	refusals, flood *rate.Limiter
	omitted         int
	failed          bool
	// backlog holds the lines that are not yet published to the audit topic.
	backlog backlog
}

// OpenAudit opens the audit file at path for appending, creating it with mode 0600 if necessary.
func OpenAudit(path string, clock func() time.Time, log *slog.Logger) (*Audit, error) {
	a := &Audit{path: path, clock: clock, log: log, refusals: rate.NewLimiter(failuresPerSecond, failureBurst)}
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

// Close closes the audit file. It does nothing if a is nil.
func (a *Audit) Close() error {
	if a == nil {
		return nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.file.Close()
}

// sampleThrottled reports whether a failure of a throttled host should be logged. If not, it counts the failure
// as omitted.
func (a *Audit) sampleThrottled() bool {
	if a == nil {
		return false
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.flood.AllowN(a.clock(), 1) {
		return true
	}
	a.omitted++
	return false
}

// logEvent writes e with the outcome err. Failures are subject to the rate limit.
func (a *Audit) logEvent(e Event, err error) {
	if a == nil {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	e.Time = a.clock().UTC()
	if e.Code = status.CodeOf(err); err == nil {
		e.Code = "ok"
	} else if !a.refusals.AllowN(e.Time, 1) {
		a.omitted++
		return
	} else {
		e.Left, a.omitted = a.omitted, 0
	}
	e.Who, e.About = acl.Redact(e.Who), acl.Redact(e.About)
	e.About = e.About[:min(len(e.About), maxAboutBytes)]
	line, _ := json.Marshal(e) // cannot fail for an Event
	err = a.write(append(line, '\n'))
	a.backlog.add(line)
	if err != nil && !a.failed {
		a.log.Error("failed to write audit log", "file", a.path, "err", err)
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
	// After a failed write, as on a full disk, truncate the partial line. Count the bytes only if they remain in
	// the file.
	if err == nil || a.file.Truncate(a.size) != nil {
		a.size += int64(n)
	}
	return err
}
