package authz

import (
	"context"
	"encoding/json"
	"sync/atomic"
	"time"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

const (
	// maxBacklog limits the events queued for the audit topic. Further events are still written to the audit
	// file, but the topic gets only a count of how many were dropped.
	maxBacklog = 1024
	// publishPause is the pause between appends, so that a flood of failures causes few disk syncs.
	publishPause = 250 * time.Millisecond
	// finalPublishTimeout is how long a stopping node tries to append the remaining events.
	finalPublishTimeout = time.Second
)

// backlog is a bounded queue of lines. When it is full, add drops the line instead of blocking.
type backlog struct {
	lines   chan []byte
	dropped atomic.Int64
}

func (b *backlog) add(line []byte) {
	select {
	case b.lines <- line:
	default:
		b.dropped.Add(1)
	}
}

// PublishAudit copies audit events to the audit topic in the background until the guard is closed. name is the
// node's name and becomes the key of the records.
func (g *Guard) PublishAudit(b *node.Broker, name string) {
	if g.audit == nil {
		return
	}
	g.tasks.Go(func() {
		g.audit.publish(g.running, func(ctx context.Context, lines [][]byte) error { return appendAudit(ctx, b, name, lines) })
	})
}

// publish passes batches of queued audit events to the write callback until its context is canceled. A batch
// that fails is retried until it succeeds.
func (a *Audit) publish(running context.Context, write func(context.Context, [][]byte) error) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(running))
	defer cancel()
	context.AfterFunc(running, func() { time.AfterFunc(finalPublishTimeout, cancel) })
	var lines [][]byte
	for failed, last := false, false; !last; tasks.Pause(running, publishPause) {
		if len(lines) == 0 {
			select {
			case line := <-a.backlog.lines:
				lines = append(lines, line)
			case <-running.Done():
			}
		}
		last = running.Err() != nil
		if !failed {
			lines = a.takeBacklog(lines)
		}
		if len(lines) == 0 {
			return
		}
		err := write(ctx, lines)
		if err != nil && !failed {
			a.log.Warn("failed to write audit topic; events are still written to the audit file", "err", err)
		}
		if failed = err != nil; !failed {
			lines = nil
		}
	}
}

// takeBacklog appends the queued audit events to the given slice. If any were dropped because the queue was
// full, it adds an event that reports how many.
func (a *Audit) takeBacklog(lines [][]byte) [][]byte {
	for range len(a.backlog.lines) {
		lines = append(lines, <-a.backlog.lines)
	}
	if n := a.backlog.dropped.Swap(0); n > 0 {
		line, _ := json.Marshal(Event{Time: a.clock().UTC(), Action: "audit", Code: status.Overloaded, Left: int(n)}) // cannot fail for an Event
		lines = append(lines, line)
	}
	return lines
}

func appendAudit(ctx context.Context, b *node.Broker, key string, lines [][]byte) error {
	t, err := openAuditTopic(ctx, b)
	if err != nil {
		return err
	}
	records := batch.NewBuilder(batch.Options{})
	for _, line := range lines {
		if err := records.AddRecord(&record.Record{Key: []byte(key), Value: line, Time: b.Now().Time()}); err != nil {
			return err
		}
	}
	done := make(chan error, 1)
	a, err := t.Accept(records.Finish(), func(_ leader.Result, err error) { done <- err })
	if err != nil {
		return err
	}
	t.Append(a)
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// openAuditTopic returns the audit topic, creating it if necessary.
func openAuditTopic(ctx context.Context, b *node.Broker) (*topics.Topic, error) {
	name := catalog.Name{Tenant: catalog.DefaultTenant, Namespace: catalog.DefaultNamespace, Topic: acl.AuditTopic}
	if t, err := b.Topics.LookupName(name); status.CodeOf(err) != status.TopicNotFound {
		return t, err
	}
	_, err := b.Topics.Admin().Create(ctx, name, catalog.Log, map[string]string{"retention-bytes": "128MiB", "segment-bytes": "8MiB"})
	if err != nil && status.CodeOf(err) != status.TopicExists {
		return nil, err
	}
	return b.Topics.LookupName(name)
}

// isAuditRead reports whether topic is the audit topic and the client may read it.
func (s *Session) isAuditRead(topic string) bool {
	return s.principal.Admin && topic == acl.AuditTopic
}
