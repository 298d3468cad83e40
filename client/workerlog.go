package client

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/state/queue"
)

// A worker logs each message at most maxLogLines times in logInterval.
const (
	maxLogLines = 10
	logInterval = 30 * time.Second
)

// workerLog is the log of one Process call. Each message has its own limit, so that a flood of retries does not hide a
// dead letter or a panic. Text from a handler appears only in attributes, which slog escapes. It is safe for concurrent use.
type workerLog struct {
	logger *slog.Logger // nil for the default logger at the time of each message
	attrs  []any

	mu      sync.Mutex
	windows map[string]logWindow // keyed by message
	waitAt  time.Time            // when a wait was last logged
}

// logWindow counts the occurrences of a message in one logInterval.
type logWindow struct {
	since time.Time
	count int
}

// jobFailed logs a failed attempt. job.LastAttempt must be set if the job becomes a dead letter.
func (l *workerLog) jobFailed(job *Job, err error) {
	level, message := slog.LevelWarn, "quire: a job failed"
	if _, panicked := errors.AsType[*panicError](err); panicked {
		level, message = slog.LevelError, "quire: a job panicked"
	}
	if job.LastAttempt {
		level, message = slog.LevelError, message+" and becomes a dead letter"
	}
	l.jobError(level, message, job, err)
}

func (l *workerLog) jobError(level slog.Level, message string, job *Job, err error) {
	l.limited(level, message, append([]any{"job", job.ID, "attempt", job.Attempt}, errorAttrs(err)...)...)
}

func (l *workerLog) lostLease(job *Job) {
	l.limited(slog.LevelWarn, "quire: a job lost its lease: it was canceled, or another worker may get it", "job", job.ID, "attempt", job.Attempt)
}

func (l *workerLog) recordFailed(id string, err error) {
	l.limited(slog.LevelError, "quire: a record failed", append([]any{"record", id}, errorAttrs(err)...)...)
}

func (l *workerLog) transactionRejected(err error) {
	l.limited(slog.LevelError, "quire: a transaction was rejected", errorAttrs(err)...)
}

// waiting logs the cause of a pause, once in logInterval. The pauses in between are the same wait, so they are not counted.
func (l *workerLog) waiting(cause error) {
	l.mu.Lock()
	due := time.Since(l.waitAt) >= logInterval
	if due {
		l.waitAt = time.Now()
	}
	l.mu.Unlock()
	if due {
		l.write(slog.LevelWarn, "quire: the worker is waiting and will try again", errorAttrs(cause)...)
	}
}

func errorAttrs(err error) []any {
	attrs := []any{"error", queue.SanitizeReason(err.Error())}
	if p, ok := errors.AsType[*panicError](err); ok {
		attrs = append(attrs, "stack", string(p.stack))
	}
	return attrs
}

// limited logs a message unless it has reached its limit. The log says when it starts to drop a message. The number of
// dropped lines follows with the next line of that message, or at close.
func (l *workerLog) limited(level slog.Level, message string, attrs ...any) {
	var ended logWindow
	l.mu.Lock()
	w := l.windows[message]
	if time.Since(w.since) >= logInterval {
		ended, w = w, logWindow{since: time.Now()}
	}
	if w.count++; l.windows == nil {
		l.windows = map[string]logWindow{}
	}
	l.windows[message] = w
	l.mu.Unlock()
	switch l.reportDropped(ended); {
	case w.count <= maxLogLines:
		l.write(level, message, attrs...)
	case w.count == maxLogLines+1:
		l.write(level, "quire: too many messages like the last one: dropping them for a while", "until", w.since.Add(logInterval))
	}
}

func (l *workerLog) reportDropped(w logWindow) {
	if w.count > maxLogLines {
		l.write(slog.LevelWarn, "quire: repeated messages were dropped", "dropped", w.count-maxLogLines, "since", w.since)
	}
}

// close logs the numbers of dropped messages that have not been reported yet.
func (l *workerLog) close() {
	l.mu.Lock()
	windows := l.windows
	l.windows = nil
	l.mu.Unlock()
	for _, message := range slices.Sorted(maps.Keys(windows)) {
		l.reportDropped(windows[message])
	}
}

func (l *workerLog) write(level slog.Level, message string, attrs ...any) {
	cmp.Or(l.logger, slog.Default()).Log(context.Background(), level, message, slices.Concat(l.attrs, attrs)...)
}
