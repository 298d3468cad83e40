package bench

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/status"
)

// fetch measures reads of data that is not in the broker's memory. It writes the records, restarts the broker
// and reads everything back. It then times single fetches at random positions.
func (r *run) fetch(ctx context.Context) error {
	r.progressf("writing %d records", r.Records)
	if _, err := (&load{run: r, records: r.Records, times: NewLatencies()}).write(ctx); err != nil {
		return err
	}
	if r.result.Errors, _ = r.ledger.Errors(); r.result.Errors > 0 {
		return r.failures()
	}
	if err := r.restart(ctx); err != nil {
		return err
	}
	readers := make([]*reader, r.Readers)
	for i := range readers {
		c, err := r.dial(ctx)
		if err != nil {
			return err
		}
		readers[i] = &reader{run: r, client: c, v: NewVerifier(r.content, r.ledger)}
	}
	readers[0].every = max(r.Records/uint64(max(r.Probes, 1)), 1)

	r.progressf("reading")
	var took time.Duration
	spent, err := r.measureUsage(ctx, func() error {
		began := time.Now()
		defer func() { took = time.Since(began) }()
		return readAll(ctx, readers)
	})
	if err != nil {
		return err
	}
	read := uint64(0)
	for _, rd := range readers {
		read += rd.read
	}
	r.count(read, took)
	spent()
	if err := r.probe(ctx, readers[0]); err != nil {
		return err
	}
	if err := r.readingFloor(ctx); err != nil {
		return err
	}
	return r.allRead(readers)
}

// restart restarts the broker to empty its caches. It does nothing for an external broker.
func (r *run) restart(ctx context.Context) error {
	if !r.OwnBroker {
		r.progressf("not restarting the external broker, so reads may be served from its memory")
		return nil
	}
	r.disconnect()
	if err := r.stop(); err != nil {
		return err
	}
	if r.Cold {
		if err := dropCache(r.data); err != nil {
			return err
		}
	}
	return r.start(ctx)
}

// reader reads all topics once.
type reader struct {
	*run
	client *client.Client
	v      *Verifier
	read   uint64
	// Cursors are saved during the full read, so that single fetches from those positions can be timed later.
	// "every" is the number of records between saved cursors, or 0 to save none, and "places" holds the
	// cursors.
	every  uint64
	places []place
}

// place is a position in a topic.
type place struct{ topic, cursor string }

// readAll runs the readers concurrently. The first error cancels the others.
func readAll(ctx context.Context, readers []*reader) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var reading sync.WaitGroup
	for _, rd := range readers {
		reading.Go(func() {
			if err := rd.readTopics(ctx); err != nil {
				cancel(err)
			}
		})
	}
	reading.Wait()
	return context.Cause(ctx)
}

func (rd *reader) readTopics(ctx context.Context) error {
	check := func(key, value []byte) error {
		rd.read++
		if rd.Verify {
			return rd.v.Check(key, value)
		}
		return nil
	}
	for i, name := range rd.names {
		rd.v.Topic(i)
		at := func(reading *client.Reader) {
			if rd.every > 0 && rd.read%rd.every == 0 {
				rd.places = append(rd.places, place{name, reading.Cursor()})
			}
		}
		if err := rd.readTopic(ctx, rd.client, name, check, at); err != nil {
			return err
		}
	}
	return nil
}

// probe times sequential fetches from randomly chosen cursors.
func (r *run) probe(ctx context.Context, rd *reader) error {
	r.result.Latency = "one fetch of at most probe_bytes from a random position, one in flight"
	if r.Probes == 0 || len(rd.places) == 0 {
		return nil
	}
	r.progressf("timing %d single fetches", r.Probes)
	random := rand.New(rand.NewPCG(r.Seed, 1))
	times := NewLatencies()
	for range r.Probes {
		p := rd.places[random.IntN(len(rd.places))]
		began := time.Now()
		_, err := rd.client.Fetch(ctx, p.topic, client.FromCursor(p.cursor), client.FetchMaxBytes(r.ProbeBytes))
		if err != nil {
			return err
		}
		times.Add(0, time.Since(began))
	}
	r.result.Quantiles = times.Quantiles()
	return nil
}

// allRead verifies that every reader received all records.
func (r *run) allRead(readers []*reader) error {
	for _, rd := range readers {
		if !r.Verify {
			if rd.read != r.ledger.Acked() {
				return status.New(status.DataCorrupt, "read %d records, but %d were acknowledged", rd.read, r.ledger.Acked())
			}
			continue
		}
		if err := rd.v.Complete(); err != nil {
			return err
		}
	}
	r.result.Verified = r.Verify
	return nil
}
