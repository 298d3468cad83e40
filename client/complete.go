package client

import "slices"

// complete runs callbacks in Send order as the oldest batches finish. It returns once stopped is closed and no
// finished batch remains.
func (p *Producer) complete(stopped <-chan struct{}) {
	var c completion
	for {
		for c.runCallbacks(p) {
		}
		select {
		case <-p.wakeCompleter:
		case <-stopped:
			for c.runCallbacks(p) {
			}
			return
		}
	}
}

// completion holds finished records whose callbacks are run in one pass. They are grouped into spans, which are
// runs of consecutive records from one producer batch. When a topic has many key ranges, consecutive records go
// to different batches and spans are short, so many spans are dequeued per lock acquisition.
type completion struct{ spans []completedSpan }

// completedSpan is a run of consecutive records from one finished batch, with their callbacks.
type completedSpan struct {
	span
	dones []func(error)
	whole bool // this is the last span of its batch
}

// maxCompletion limits how many spans (runs of consecutive records from one batch) have their callbacks run per
// acquisition of the producer's lock.
const maxCompletion = 1024

// runCallbacks runs the callbacks of the oldest finished records, in Send order. It handles up to maxCompletion
// runs of consecutive records, and reports whether there were any.
func (c *completion) runCallbacks(p *Producer) bool {
	c.dequeue(p)
	if len(c.spans) == 0 {
		return false
	}
	for i := range c.spans {
		s := &c.spans[i]
		for _, done := range s.dones {
			if done != nil {
				done(s.k.err)
			}
		}
	}
	c.finish(p)
	return true
}

// dequeue moves finished records into c, in Send order, so that their callbacks can be run.
func (c *completion) dequeue(p *Producer) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, s := range p.order[:min(len(p.order), maxCompletion)] {
		k := s.k
		if k.state != batchDone {
			break
		}
		from := min(k.completed, len(k.dones))
		k.completed += s.n
		to := min(k.completed, len(k.dones))
		c.spans = append(c.spans, completedSpan{s, k.dones[from:to], k.completed == k.records})
	}
	clear(p.order[:len(c.spans)])
	p.order = p.order[len(c.spans):]
}

// finish updates the producer's counters after the callbacks have run, and releases buffer space.
func (c *completion) finish(p *Producer) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i := range c.spans {
		s := &c.spans[i]
		p.completed += uint64(s.n)
		if s.k.err != nil {
			if p.failed == 0 {
				p.first = s.k.err
			}
			p.failed += uint64(s.n)
		}
		if s.whole {
			p.buffered -= s.k.bytes
			p.removePending(s.k)
		}
	}
	p.wakeWaiters()
	clear(c.spans)
	c.spans = c.spans[:0]
}

// removePending removes a completed batch from p.pending. The caller must hold p.mu.
func (p *Producer) removePending(k *producerBatch) {
	if i := slices.Index(p.pending, k); i >= 0 {
		p.pending = slices.Delete(p.pending, i, i+1)
	}
}
