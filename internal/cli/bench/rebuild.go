package bench

import (
	"context"
	"time"

	"github.com/quirelog/quire/status"
)

// rebuild fills a cache, kills its broker, and measures the time until a get succeeds again. The get is served
// by the restarted broker, which must replay the log, or by another node of the cluster.
func (r *run) rebuild(ctx context.Context) error {
	if err := r.fill(ctx); err != nil {
		return err
	}
	if err := r.hasKey(ctx, 0); err != nil {
		return err
	}
	r.progressf("kill -9")
	began := time.Now()
	if r.cluster != nil {
		if err := r.cluster.kill(0); err != nil {
			return status.New(status.Internal, "the benchmark could not kill a node of its cluster to simulate a crash: %w", err)
		}
	} else {
		r.broker.Kill()
		r.disconnect()
		began = time.Now()
		if err := r.start(ctx); err != nil {
			return err
		}
	}
	if err := r.hasKey(ctx, 0); err != nil {
		return err
	}
	took := time.Since(began)
	r.progressf("comparing")
	for i := 0; i < r.Keys; i += max(r.Keys/rebuildSample, 1) {
		if err := r.hasKey(ctx, i); err != nil {
			return err
		}
	}
	us := micros(took)
	r.result.Latency = "from the kill (on a single node, from the restart) to the first successful read, measured once"
	r.result.Quantiles = Quantiles{us, us, us, us}
	r.count(uint64(r.Keys), took)
	r.result.Verified = true
	return nil
}

// rebuildSample is the number of keys verified after the restart.
const rebuildSample = 1000

// hasKey verifies that key i has the value that fill wrote.
func (r *run) hasKey(ctx context.Context, i int) error {
	c := r.clients[len(r.clients)-1] // in a cluster, a client not connected to the killed node
	item, found, err := c.Cache(r.names[0]).Get(ctx, r.content.keys[i])
	if err == nil && (!found || !r.isValueOf(i, item.Value)) {
		err = status.New(status.DataCorrupt, "key %x does not have the value that was written", r.content.keys[i])
	}
	return err
}
