package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// append writes the whole input as one conditional batch. The records must share one key, and either all of
// them are stored or none.
func (a *app) append(ctx context.Context, topic string, in *input, with *extras, condition client.WriteOption) error {
	var recs []record.Record
	var bytes uint64
	for {
		it, err := in.next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}
		with.add(&it)
		recs = append(recs, it.rec)
		if bytes += recordSize(&it.rec); bytes > client.MaxBatchBytes || len(recs) > client.MaxBatchRecords {
			return status.New(status.BatchTooLarge,
				"a conditional write is a single batch and must not exceed %d records or %d bytes",
				client.MaxBatchRecords, client.MaxBatchBytes)
		}
	}
	begin := time.Now()
	return a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
		version, err := c.AppendIf(ctx, topic, recs, condition)
		if err != nil {
			return err
		}
		took := time.Since(begin)
		if a.json {
			return a.printJSON(a.withDuplicates(map[string]any{
				"produced": len(recs), "bytes": bytes, "seconds": took.Seconds(), "failed": 0, "version": version,
			}))
		}
		a.noteDuplicates(uint64(len(recs)))
		_, err = fmt.Fprintf(a.stdout, "produced=%d bytes=%d seconds=%.3f version=%s\n", len(recs), bytes, took.Seconds(), version)
		return err
	})
}
