package devcluster

import (
	"context"
	"errors"
	"time"

	"github.com/quirelog/quire/status"
)

// Broker is a standalone broker process that listens on ephemeral ports.
type Broker struct {
	*Process
	// Addr is the client address. HTTP and Redis are the addresses of those ports, if they are enabled.
	Addr, HTTP, Redis string
	// Launched is when the process was started, and Recovery is how long it took to become ready.
	Launched time.Time
	Recovery time.Duration
}

// Launch starts a broker and waits up to limit for it to become ready. It appends a --listen flag with an
// ephemeral port to the command. On error, no process is left running.
func Launch(ctx context.Context, c Command, limit time.Duration) (*Broker, error) {
	c.Line = append(c.Line[:len(c.Line):len(c.Line)], "--listen", "127.0.0.1:0")
	b := &Broker{Launched: time.Now()}
	var err error
	if b.Process, err = Start(c); err != nil {
		return nil, err
	}
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	facts, err := b.Ready(limited)
	if err != nil {
		b.Kill()
		if ctx.Err() == nil && errors.Is(err, context.DeadlineExceeded) {
			err = status.New(status.Timeout, "the broker was not ready after %s: %s", limit, b.LogTail(3))
		}
		return nil, err
	}
	b.Recovery, b.Addr, b.HTTP, b.Redis = time.Since(b.Launched), facts["listen"], facts["http"], facts["redis"]
	return b, nil
}
