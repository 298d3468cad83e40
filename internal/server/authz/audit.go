package authz

import (
	"encoding/json"
	"log/slog"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/base/logqueue"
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
	Subject
	// Code is the error code, or "ok" on success.
	Code status.Code `json:"code"`
	// Left is the number of preceding events that were omitted.
	Left int `json:"left_out,omitempty"`
}

// Audit is an audit log in JSON Lines format. It never contains record values or secrets.
type Audit struct {
	clock func() time.Time
	log   *slog.Logger
	// queue is the only writer of file.
	queue *logqueue.Queue
	file  *auditFile

	mu              sync.Mutex
	refusals, flood *rate.Limiter
	omitted         int
	closed          bool
	// backlog holds the lines that are not yet published to the audit topic.
	backlog backlog
}

// OpenAudit opens the audit file at path for appending, creating it with mode 0600 if necessary.
func OpenAudit(path string, clock func() time.Time, log *slog.Logger) (*Audit, error) {
	file, err := openAuditFile(path, log)
	if err != nil {
		return nil, status.New(status.DataReadOnly, "cannot write the audit log: %w", err)
	}
	a := &Audit{file: file, clock: clock, log: log, refusals: rate.NewLimiter(failuresPerSecond, failureBurst)}
	a.flood = rate.NewLimiter(floodPerSecond, 1)
	a.backlog.lines = make(chan []byte, maxBacklog)
	a.queue = logqueue.New(file, func(dropped uint64) []byte {
		line, _ := json.Marshal(Event{Time: clock().UTC(), Action: "write audit log", Code: status.Unavailable, Left: int(dropped)})
		return append(line, '\n')
	})
	return a, nil
}

// Dropped returns the number of events that could not be written to the file, or 0 if a is nil.
func (a *Audit) Dropped() uint64 {
	if a == nil {
		return 0
	}
	return a.queue.Dropped()
}

// Close waits up to a second for queued events, and closes the audit file. It does nothing if a is nil.
func (a *Audit) Close() error {
	if a == nil {
		return nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.closed = true
	if !a.queue.Flush() {
		return nil // the stalled write still uses the file
	}
	return a.file.close()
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
	if a.closed {
		return
	}
	e.Time = a.clock().UTC()
	if e.Code = status.CodeOf(err); err == nil {
		e.Code = "ok"
	} else if !a.refusals.AllowN(e.Time, 1) {
		a.omitted++
		return
	} else {
		e.Left, a.omitted = a.omitted, 0
	}
	e.Who, e.About, e.Subject = acl.Redact(e.Who), auditText(e.About), e.sanitized()
	line, _ := json.Marshal(e) // cannot fail for an Event
	a.backlog.add(line)
	// An event reaches a regular file before the client gets its response, so that killing the broker cannot lose it.
	// If the disk hangs, only the first event waits, and for a limited time.
	wait := !a.file.stream && a.queue.Idle()
	_, _ = a.queue.Write(append(line, '\n')) // never fails
	if wait {
		a.queue.Flush()
	}
}
