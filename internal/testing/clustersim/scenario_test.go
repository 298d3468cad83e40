//go:build simruntime

package clustersim

import (
	"context"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
)

// The scripts in script_*_test.go each force one dangerous order of events, and must pass under any seed. This file has
// the helpers that they share.

// scenario starts three nodes, of which n1 leads the control plane.
func scenario(t *testing.T, script func(w *world, n1, n2, n3 *machine)) {
	p := plan{nodes: 3, latency: time.Millisecond, syncTime: time.Millisecond, segmentAge: time.Hour, pace: 200 * time.Millisecond}
	simulate(t, p, func(w *world) { w.enter("script"); script(w, w.machines[0], w.machines[1], w.machines[2]) })
}

// via returns a client that connects to m first.
func (w *world) via(m *machine) *client.Client { return w.clientOf("client", m.name+nativePort) }

// createAt creates a topic that m leads.
func (w *world) createAt(m *machine, name, kind string, settings ...string) {
	w.admin = w.via(m)
	w.createTopic(name, kind, settings...)
}

// produce returns a function that appends one record with a value of the given size.
func produce(c *client.Client, topic string, size int) func(context.Context) error {
	return func(ctx context.Context) error {
		_, err := c.Produce(ctx, topic, record.Record{Key: []byte("k"), Value: make([]byte, size)})
		return err
	}
}
