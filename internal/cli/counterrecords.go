package cli

import (
	"context"
	"fmt"
	"sync"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/format/jsonl"
	"github.com/quirelog/quire/record"
)

// counterDetector returns a function that reports whether a record of topic is a change of a counter. It
// looks up the topic's type once, and only when a record could be one, so most reads need no extra request.
func (a *app) counterDetector(ctx context.Context, c *client.Client, topic string) func(record.Record) bool {
	isCounter := sync.OnceValue(func() bool {
		ctx, cancel := context.WithTimeout(ctx, a.timeout)
		defer cancel()
		d, err := c.Admin().DescribeTopic(ctx, topic)
		if err != nil {
			fmt.Fprintf(a.stderr, "quire: values are printed as stored, because the topic's type is unknown: %s\n", oneLine(err.Error()))
		}
		return d.Type == "counter"
	})
	return func(rec record.Record) bool {
		_, ok := jsonl.ParseCounterChange(&rec)
		return ok && rec.Key != nil && isCounter()
	}
}

// jobText returns the value to print for a record of a queue, which is in decimal for a change of a counter.
func jobText(rec *record.Record, change *client.CounterChange) []byte {
	if change == nil {
		return rec.Value
	}
	return jsonl.AppendCounterText(nil, rec)
}
