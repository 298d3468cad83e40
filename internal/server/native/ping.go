package native

import (
	"time"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// keepaliveInterval is the interval between keepalives while backpressure has paused reading. The client's
// pings go unread then, so without keepalives it would assume that the broker is dead, reconnect and resend the
// same batches.
const keepaliveInterval = 2 * time.Second

// ping responds to a ping directly on the reader goroutine, so that the response does not depend on the disk.
func (c *conn) ping(f wire.Frame) error {
	if err := f.Unmarshal(&quirev1.PingRequest{}); err != nil {
		return err
	}
	err := c.out.add(wire.TypePingResponse, f.ID, &quirev1.PingResponse{}, nil, 0, nil)
	c.srv.metrics.ended(f.Type, err)
	return err
}

// startKeepalives sends keepalives until stop is called, if the client accepts unsolicited frames.
func (c *conn) startKeepalives() (stop func()) {
	if !c.notices {
		return func() {}
	}
	stopped, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		t := time.NewTicker(keepaliveInterval)
		defer t.Stop()
		for {
			select {
			case <-t.C:
				_ = c.out.add(wire.TypePingResponse, 0, &quirev1.PingResponse{}, nil, 0, nil) // too small to fail
			case <-stopped:
				return
			}
		}
	}()
	return func() {
		close(stopped)
		<-ended
	}
}
