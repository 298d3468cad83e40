package demo

import (
	"context"
	"sync"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// outcomes records the produce result of each record in the load that the kill interrupts.
type outcomes struct {
	mu sync.Mutex
	// acked holds the indexes of acknowledged records, and unknown those of records that were sent but got no
	// response.
	acked, unknown []int
	half           chan struct{}
	total          int
}

// note records the outcome of record i.
func (o *outcomes) note(i int, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	switch status.CodeOf(err) {
	case "":
		o.acked = append(o.acked, i)
		if len(o.acked) == o.total/2 {
			close(o.half)
		}
	case status.Unknown:
		o.unknown = append(o.unknown, i)
	}
}

// crash kills the broker in the middle of a load.
func (r *run) crash(ctx context.Context) (s Step, err error) {
	all := r.quakes.records
	r.lost = &outcomes{half: make(chan struct{}), total: len(all)}
	bar := r.meter("loading", len(all))
	defer bar.End()

	// Use small batches, so that at the kill some records are acknowledged, some are in flight and some are
	// unsent.
	producer := r.client.NewProducer(crashTopic, client.ProducerBatchRecords(200), client.ProducerMaxBuffered(256<<10))
	sending, giveUp := context.WithCancel(ctx)
	defer giveUp()
	var killing sync.WaitGroup
	killing.Go(func() {
		select {
		case <-r.lost.half:
			r.broker.Kill()
			giveUp()
		case <-sending.Done():
		}
	})
	for i := range all {
		if err = producer.Send(sending, all[i], func(err error) { r.lost.note(i, err) }); err != nil {
			break
		}
		bar.Set(int64(i))
	}
	killed := sending.Err() != nil && ctx.Err() == nil
	pid := r.broker.PID()
	_ = producer.Close(sending)
	giveUp()
	killing.Wait()
	if !killed {
		return s, status.New(status.Internal, "the load ended before the broker was killed: %w", err)
	}
	_ = r.client.Close()

	s = Step{Name: "kill", Title: "8  Load the records into another topic, and kill the broker halfway (kill -9)"}
	s.addLine("killed pid %d: %s records were acknowledged, %s were in flight, the rest were not sent",
		pid, count(len(r.lost.acked)), count(len(r.lost.unknown)))
	s.Facts = map[string]any{"pid": pid, "acknowledged": len(r.lost.acked), "unknown": len(r.lost.unknown)}
	return s, nil
}

// recover restarts the broker and verifies that all acknowledged records survived.
func (r *run) recover(ctx context.Context) (s Step, err error) {
	begin := time.Now()
	if err := r.launch(ctx); err != nil {
		return s, err
	}
	there := newVerifier(r.quakes)
	var first time.Duration
	err = r.readAll(ctx, crashTopic, client.FromStart(), func(rec record.Record) error {
		if first == 0 {
			first = time.Since(begin)
		}
		return there.check(rec)
	})
	if err != nil {
		return s, err
	}
	for _, i := range r.lost.acked {
		if !there.has(i) {
			return s, violation("record %d was acknowledged before the kill but is missing", i)
		}
	}
	sent := len(r.lost.acked) + len(r.lost.unknown)
	if there.read > sent {
		return s, violation("found %d records, but only %d were sent", there.read, sent)
	}
	s = Step{Name: "recover", Title: "9  Restart the broker on the same directory"}
	s.addLine("ready after %s, first record read after %s", formatDuration(r.broker.Recovery), formatDuration(first))
	s.addLine("all %s acknowledged records survived, in order, as did %s of the %s in flight",
		count(len(r.lost.acked)), count(there.read-len(r.lost.acked)), count(len(r.lost.unknown)))
	s.Facts = map[string]any{
		"ready_us": micros(r.broker.Recovery), "first_record_us": micros(first), "there": there.read,
		"acknowledged_there": len(r.lost.acked), "unknown_there": there.read - len(r.lost.acked),
	}
	return s, nil
}

// resume verifies that the cursor saved before the kill still resumes at the right record.
func (r *run) resume(ctx context.Context) (s Step, err error) {
	seen := r.kept.seen
	if err := r.readAll(ctx, mainTopic, client.FromCursor(r.kept.cursor), seen.check); err != nil {
		return s, err
	}
	if seen.read != len(r.quakes.records) {
		return s, violation("read %d records from the cursor, want %d",
			seen.read-cursorAfter, len(r.quakes.records)-cursorAfter)
	}
	s = Step{Name: "resume", Title: "10 Resume from a cursor saved in step 3"}
	s.addLine("the cursor was saved after %s records: reading resumes at record %s and continues to the end",
		count(cursorAfter), count(cursorAfter+1))
	s.Facts = map[string]any{"after": cursorAfter, "records": seen.read - cursorAfter}
	return s, nil
}

// readAll calls each for every record up to the current end of the topic.
func (r *run) readAll(ctx context.Context, topic string, from client.From, each func(record.Record) error) error {
	reading, err := r.client.Read(ctx, topic, from)
	if err != nil {
		return err
	}
	for rec, err := range reading.All() {
		if err != nil {
			return err
		}
		if err := each(rec); err != nil {
			return err
		}
	}
	return nil
}
