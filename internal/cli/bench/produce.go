package bench

import (
	"context"
	"time"
)

// produce measures write throughput and the latency from send to acknowledgement.
func (r *run) produce(ctx context.Context) error {
	if err := r.floorBefore(ctx); err != nil {
		return err
	}
	warm, err := r.warm(ctx)
	if err != nil {
		return err
	}
	r.progressf("writing")
	times := NewLatencies()
	var took time.Duration
	spent, err := r.measureUsage(ctx, func() (err error) {
		took, err = (&load{run: r, records: r.Records, times: times}).write(ctx)
		return err
	})
	if err != nil {
		return err
	}
	r.result.Errors, _ = r.ledger.Errors()
	r.count(r.ledger.Acked()-warm, took)
	r.result.Latency = "from sending a record to its acknowledgement"
	r.result.Quantiles = times.Quantiles()
	spent()
	if err := r.floorAfter(ctx); err != nil {
		return err
	}
	_, err = r.verify(ctx)
	return err
}

// warm writes to each topic before the measurement, because a topic's first record creates its segment, which
// costs two extra commit rounds. It returns the number of acknowledged records.
func (r *run) warm(ctx context.Context) (uint64, error) {
	r.progressf("writing the first records")
	workers := uint64(r.content.plan.Workers)
	each := (uint64(r.content.plan.Topics) + workers - 1) / workers
	l := &load{run: r, records: each * workers, unpaced: true, times: NewLatencies()}
	if _, err := l.write(ctx); err != nil {
		return 0, err
	}
	return r.ledger.Acked(), nil
}
