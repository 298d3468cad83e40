package client

import (
	"context"
	"slices"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/record"
)

// ProduceResult is the result of appending one record.
type ProduceResult struct {
	// ID is the record's ID; see [Client.ProduceIDs]. A duplicate has the ID of its original.
	ID string
	// Duplicate is set if the record was not stored, because the topic already had one with the same key and [record.MessageID].
	// A queue does not deliver it, even if the original was canceled. The original may be from an attempt of the same call
	// that got no response.
	Duplicate bool
}

// ProduceResults is like [Client.ProduceIDs], but also reports which records were duplicates. With several records, it needs
// feature level 10.
func (c *Client) ProduceResults(ctx context.Context, topic string, recs ...record.Record) ([]ProduceResult, error) {
	needs := feature.AppendIDs
	if len(recs) > 1 {
		needs = feature.DuplicateFlags
	}
	var resp quirev1.ProduceResponse
	if err := c.produce(ctx, &quirev1.ProduceRequest{Topic: topic, WantIds: true}, recs, &resp, needs); err != nil {
		return nil, err
	}
	results := make([]ProduceResult, len(resp.Ids))
	for i := range results {
		results[i] = resultOf(&resp, i)
		results[i].Duplicate = results[i].Duplicate || resp.Repeated // an older broker reports only that
	}
	return results, nil
}

// SendWithResult is like [Producer.SendWithID], but also reports whether the record was a duplicate. It needs feature level 10.
func (p *Producer) SendWithResult(ctx context.Context, rec record.Record, done func(ProduceResult, error)) error {
	if done == nil {
		return p.Send(ctx, rec, nil)
	}
	res := new(ProduceResult)
	return p.accept(ctx, &rec, func(err error) { done(*res, err) }, res, feature.DuplicateFlags)
}

// resultOf returns the result of record i, for which resp has an ID.
func resultOf(resp *quirev1.ProduceResponse, i int) ProduceResult {
	_, dropped := slices.BinarySearch(resp.Duplicates, uint32(i))
	return ProduceResult{ID: resp.Ids[i], Duplicate: dropped}
}

// OnDuplicates sets a function that is called when a successful append has dropped records because of their [record.MessageID].
// Before feature level 10, it is called only if that was so for a whole batch.
//
// The function is called before the append returns or its callbacks run, possibly from several goroutines, and must not block.
func OnDuplicates(f func(topic string, records int)) Option {
	return func(cfg *config) { cfg.onDuplicates = f }
}

// reportAppend calls the client's hooks for the response to a batch of n records. resent is set if the batch may be a duplicate
// of itself.
func (c *Client) reportAppend(topic string, resp *quirev1.ProduceResponse, n int, resent bool) {
	c.reportShortWindow(topic, resp.ShortWindowUs)
	if len(resp.Duplicates) > 0 || !resp.Repeated || resent {
		n = len(resp.Duplicates)
	}
	if n > 0 && c.cfg.onDuplicates != nil {
		c.cfg.onDuplicates(topic, n)
	}
}
