package keyhistory

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/status"
)

// Client sends random requests to one topic. It is not safe for concurrent use.
type Client struct {
	// Name makes the client's values unique.
	Name string
	// Exactly one of Cache and Counter must be set.
	Cache   *client.Cache
	Counter *client.Counter
	// Began is the origin of the history's times. All clients of a topic must have the same.
	Began time.Time
	// Rand chooses the requests.
	Rand *rand.Rand

	puts     int
	versions map[string]string // the last version read, by key
}

// Do sends a random request for a key. The operation belongs in the history even if there is an error.
func (c *Client) Do(ctx context.Context, key string) (Operation, error) {
	op := c.draw(key)
	op.Key, op.Start = key, time.Since(c.Began)
	err := c.send(ctx, &op)
	op.End = time.Since(c.Began)
	switch code := status.CodeOf(err); {
	case err == nil:
		op.Outcome = Succeeded
	case code == status.ConditionFailed:
		op.Outcome, err = ConditionFailed, nil
	case op.Writes() && status.Lookup(code).Outcome == status.MaybeApplied:
		op.Outcome = Unknown
	default:
		op.Outcome = NoEffect
	}
	return op, err
}

func (c *Client) draw(key string) Operation {
	reads := c.Rand.IntN(2) == 0
	switch {
	case c.Counter != nil && reads:
		return Operation{Verb: Sum}
	case c.Counter != nil:
		return Operation{Verb: Add, Delta: c.Rand.Int64N(7) - 2}
	case reads:
		return Operation{Verb: Get}
	}
	op := Operation{Verb: Delete}
	if c.Rand.IntN(5) > 0 {
		c.puts++
		op = Operation{Verb: Put, Value: fmt.Sprint(c.Name, "-", c.puts), IfAbsent: c.Rand.IntN(4) == 0}
	}
	if !op.IfAbsent && c.Rand.IntN(3) == 0 {
		op.IfVersion = c.versions[key]
	}
	return op
}

func (c *Client) send(ctx context.Context, op *Operation) (err error) {
	var conditions []client.WriteOption
	if op.IfAbsent {
		conditions = append(conditions, client.IfAbsent())
	}
	if op.IfVersion != "" {
		conditions = append(conditions, client.IfVersion(op.IfVersion))
	}
	switch key := []byte(op.Key); op.Verb {
	case Get:
		var item client.Item
		item, _, err = c.Cache.Get(ctx, key)
		if c.versions == nil {
			c.versions = map[string]string{}
		}
		op.Value, op.Version, c.versions[op.Key] = string(item.Value), item.Version, item.Version
	case Put:
		op.Version, err = c.Cache.Put(ctx, key, []byte(op.Value), conditions...)
	case Delete:
		err = c.Cache.Delete(ctx, key, conditions...)
	case Add:
		op.Sum, err = c.Counter.Add(ctx, key, op.Delta)
	case Sum:
		op.Sum, err = c.Counter.Get(ctx, key)
	}
	return err
}
