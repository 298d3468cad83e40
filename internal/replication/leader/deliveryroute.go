package leader

import (
	"slices"
	"sync"

	"github.com/quirelog/quire/internal/state/outbox"
)

// splitDelivery splits a delivery into one part for each range that owns some of its effects. Each part covers only the
// keys of its range, so like the whole delivery it omits no effect for the keys that it covers.
func (s *Routes) splitDelivery(a *Append) []Part {
	d := a.Delivery
	deliveries := make([]*outbox.Delivery, len(s.ranges))
	for i := range d.Items {
		to := s.Find(d.Position(&d.Items[i]))
		if deliveries[to] == nil {
			deliveries[to] = d.Within(s.ranges[to].KeyRange)
		}
		deliveries[to].Items = append(deliveries[to].Items, d.Items[i])
	}
	all := &deliveryCompletion{done: a.Done}
	var parts []Part
	for to, part := range deliveries {
		if part != nil {
			parts = append(parts, Part{to, Deliver(part, a.Began, all.partDone)})
		}
	}
	all.left = len(parts)
	return parts
}

// deliveryCompletion completes a split delivery once all of its parts have completed, with the first error or else
// the combined receipt.
type deliveryCompletion struct {
	mu      sync.Mutex
	left    int
	receipt outbox.Receipt
	err     error
	done    func(Result, error)
}

func (c *deliveryCompletion) partDone(res Result, err error) {
	c.mu.Lock()
	if err == nil {
		c.receipt.Held = slices.Concat(c.receipt.Held, res.Receipt.Held)
		c.receipt.Overflowed = slices.Concat(c.receipt.Overflowed, res.Receipt.Overflowed)
	} else if c.err == nil {
		c.err = err
	}
	c.left--
	last := c.left == 0
	c.mu.Unlock()
	if last {
		c.done(Result{Receipt: &c.receipt}, c.err)
	}
}
