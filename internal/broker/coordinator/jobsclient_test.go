package coordinator_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/state/keyindex"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

func (x *changes) enqueue(recs ...record.Record) []string {
	x.t.Helper()
	ids, err := x.c.ProduceIDs(x.t.Context(), "t", recs...)
	x.check(err)
	return ids
}

// message returns a record whose key, value and message ID are the given text.
func message(text string) record.Record {
	return record.Record{Key: []byte(text), Value: []byte(text), Headers: []record.Header{record.MessageID(text)}}
}

// storedIDs returns the IDs of the topic's records by their values.
func (x *changes) storedIDs() map[string]string {
	x.t.Helper()
	reader, err := x.c.Read(x.t.Context(), "t", client.FromStart())
	x.check(err)
	ids := map[string]string{}
	for r, err := range reader.All() {
		x.check(err)
		ids[string(r.Value)] = reader.RecordID()
	}
	return ids
}

func TestAppendReturnsIDsOfRecordsAndOfOriginals(t *testing.T) {
	withChanges(t, client.TopicLog, func(t *testing.T, x *changes) {
		ctx, admin := t.Context(), x.c.Admin()
		split := func() error { return admin.SplitTopic(ctx, "t", nil) }
		producer := x.c.NewProducer("t", client.ProducerLinger(time.Second))
		var recs []record.Record
		for round, reshape := range []func() error{split, split, func() error { return admin.MergeTopic(ctx, "t") }, split} {
			for i := range 8 {
				recs = append(recs, message(fmt.Sprint(round, "-", i%7))) // the last repeats the first
			}
			slices.Reverse(recs)
			ids, sent := x.enqueue(recs...), []string(nil)
			all := append(slices.Clone(recs), message(fmt.Sprint(round, "-sent")))
			for _, r := range all {
				x.check(producer.Send(ctx, record.Record{Key: r.Key}, nil))
				x.check(producer.SendWithID(ctx, r, func(id string, _ error) { sent = append(sent, id) }))
			}
			x.check(reshape()) // the producer must divide its batches
			x.check(producer.Flush(ctx))
			stored := x.storedIDs()
			for i, r := range all {
				if want := stored[string(r.Value)]; i < len(ids) && ids[i] != want || sent[i] != want {
					t.Fatalf("round %d: %s has the ID %s, but the appends returned %q and %q", round, r.Value, want, ids, sent)
				}
			}
		}
		x.check(producer.Close(ctx))
	})
}

func TestForeignJobIDChangesNothing(t *testing.T) {
	withChanges(t, client.TopicLog, func(t *testing.T, x *changes) {
		ctx := t.Context()
		recreated := x.enqueue(message("a"))[0]
		if _, err := x.q.CancelJob(ctx, recreated); status.CodeOf(err) != status.ReaderNotFound {
			t.Errorf("before the queue exists: %v", err)
		}
		x.check(x.c.Admin().DeleteTopic(ctx, "t"))
		x.CreateTopic("t", client.TopicConfig{})
		x.CreateTopic("other", client.TopicConfig{})
		foreign, err := x.c.ProduceIDs(ctx, "other", message("a"))
		x.check(err)
		own := x.enqueue(message("a"))[0]
		p, _ := rq.PlaceOfID(own)
		x.set("max-attempts", "0")
		for range 2 { // while the job at the same location is unread, and while it is leased
			for id, want := range map[string]status.Code{
				"": status.InvalidArgument, "dAAAA": status.InvalidArgument, own[:len(own)-2]: status.InvalidArgument,
				recreated: status.RecordNotFound, foreign[0]: status.RecordNotFound,
				rq.RecordID(ident.TopicID{}, keyindex.Place{Range: p.Range, Offset: 1 << 40}, 1): status.RecordNotFound,
				rq.RecordID(ident.TopicID{}, keyindex.Place{Range: 99}, 1):                       status.RecordNotFound,
			} {
				for _, request := range []func(context.Context, string) (client.JobStatus, error){x.q.JobStatus, x.q.CancelJob, x.q.RunJob} {
					if _, err := request(ctx, id); status.CodeOf(err) != want {
						t.Errorf("ID %q: got %v, want %s", id, err, want)
					}
				}
			}
			_, err = x.q.Claim(ctx, 1, client.ClaimConsumer("w1"), client.ClaimLease(time.Hour))
			x.check(err)
		}
		if job, err := x.q.JobStatus(ctx, own); job.State != client.JobLeased || job.Consumer != "w1" || job.Attempts != 1 || time.Until(job.LeaseEnds) < 59*time.Minute {
			t.Errorf("the job is %+v, error %v", job, err)
		}
	})
}

func TestDelayedJobCanBeCanceledAfterRetention(t *testing.T) {
	withChanges(t, client.TopicLog, func(t *testing.T, x *changes) {
		ids := x.enqueue(record.Record{Value: []byte("late"), NotBefore: time.Now().Add(24 * time.Hour)})
		x.claim(1)
		virtual.Sleep(10 * time.Minute)
		if _, err := x.c.Record(t.Context(), "t", ids[0]); status.CodeOf(err) != status.RecordNotFound {
			t.Fatalf("the record is still in the log: %v", err)
		}
		p, _ := rq.PlaceOfID(ids[0])
		for range 2 { // the second time, nothing is left of the job
			if _, err := x.q.CancelJob(t.Context(), rq.RecordID(ident.TopicID{}, p, 1)); status.CodeOf(err) != status.RecordNotFound {
				t.Errorf("a foreign ID: %v", err)
			}
			if job, err := x.q.CancelJob(t.Context(), ids[0]); !job.Canceled || x.describe().Depth != 0 {
				t.Errorf("the job is %+v, error %v", job, err)
			}
		}
	}, "retention-age=1m", "segment-age=10s")
}

func TestCanceledChangeIsNotDeliveredAsCopy(t *testing.T) {
	withChanges(t, client.TopicCache, func(t *testing.T, x *changes) {
		x.set("order", "key")
		x.put("a=1", "b=old", "b=2")
		_, err := x.q.CancelJob(t.Context(), x.storedIDs()["1"])
		x.check(err)
		x.compact()
		if x.logged() != 2 {
			t.Fatal("the topic was not compacted")
		}
		x.process("b=2")
		x.claim(10)
	})
}

func TestProcessSnoozesWithoutAttemptAndLosesCanceledJob(t *testing.T) {
	withChanges(t, client.TopicLog, func(t *testing.T, x *changes) {
		x.set("max-attempts", "1")
		id, began := x.enqueue(message("a"))[0], time.Now()
		ctx, stop := context.WithCancel(t.Context())
		calls := 0
		x.check(x.q.Process(ctx, func(ctx context.Context, job client.Job) error {
			if job.Tx.Append("t", message("effect")); job.Attempt != 1 || time.Since(began) < time.Duration(calls)*time.Minute {
				t.Errorf("call %d has attempt %d after %v", calls, job.Attempt, time.Since(began))
			}
			if calls++; calls < 4 {
				return fmt.Errorf("not yet: %w", client.Snooze(time.Minute))
			}
			if status, err := x.q.CancelJob(ctx, id); !status.Canceled || status.Attempts != 1 {
				t.Errorf("the job is %+v, error %v", status, err)
			}
			<-ctx.Done()
			stop()
			return nil
		}))
		if q := x.describe(); q.Depth != 0 || q.Dead != 0 || len(x.storedIDs()) != 1 {
			t.Errorf("the queue is %+v, and the topic has %v", q, x.storedIDs())
		}
	})
}

func TestAppendReportsEachDuplicate(t *testing.T) {
	withChanges(t, client.TopicLog, func(t *testing.T, x *changes) {
		ctx, seen := t.Context(), map[string]bool{}
		producer := x.c.NewProducer("t", client.ProducerLinger(time.Second))
		// batchOf returns old and new messages, one of them twice, and which of them are duplicates.
		batchOf := func(from int) (recs []record.Record, want []bool) {
			for i := range 12 {
				text := fmt.Sprint(from + i%11)
				recs, want, seen[text] = append(recs, message(text)), append(want, seen[text]), true
			}
			return append(recs, record.Record{Key: []byte("no ID")}), append(want, false)
		}
		for round := range 3 { // with one, two and three ranges
			recs, want := batchOf(10 * round)
			results, err := x.c.ProduceResults(ctx, "t", recs...)
			x.check(err)
			recs, wantSent := batchOf(10*round + 5)
			for _, r := range recs {
				x.check(producer.SendWithResult(ctx, r, func(res client.ProduceResult, _ error) { results = append(results, res) }))
			}
			x.check(x.c.Admin().SplitTopic(ctx, "t", nil))
			x.check(producer.Flush(ctx))
			var got []bool
			for _, res := range results {
				got = append(got, res.Duplicate)
			}
			if want = append(want, wantSent...); !slices.Equal(got, want) {
				t.Fatalf("round %d: the duplicates are %v, want %v", round, got, want)
			}
		}
		x.check(producer.Close(ctx))
	})
}
