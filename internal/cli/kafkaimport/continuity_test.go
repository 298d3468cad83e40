package kafkaimport_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/internal/cli/kafkaimport"
	"github.com/quirelog/quire/status"
)

// write appends a record for each letter to partition 0 of a topic. A minus sign is an aborted record and its marker.
func (w *world) write(topic, letters string) {
	w.Helper()
	for _, letter := range strings.Split(letters, "") {
		r := &kgo.Record{Topic: topic, Key: []byte(letter), Value: []byte("v"), Timestamp: time.UnixMilli(1000)}
		if letter != "-" {
			w.send(r)
			continue
		}
		c := w.kafka(sourceAddress, kgo.TransactionalID(topic))
		w.check(c.BeginTransaction())
		w.check(c.ProduceSync(w.Context(), r).FirstErr())
		w.check(c.EndTransaction(w.Context(), kgo.TryAbort))
	}
}

// twin creates the topic twin. While the flag is set, the source serves its records as those of orders, as if orders had lost
// its tail and grown again.
func (w *world) twin() *atomic.Bool {
	w.check(w.fake.CreateTopic("twin", partitions, map[string]string{"cleanup.policy": "compact"}))
	for p := range int32(partitions) {
		w.check(w.fake.MoveTopicPartition("twin", p, w.fake.LeaderFor("orders", p)))
	}
	id, replaced := w.fake.TopicInfo("twin").TopicID, new(atomic.Bool)
	w.fake.Control(func(req kmsg.Request) (kmsg.Response, error, bool) {
		if fetch, ok := req.(*kmsg.FetchRequest); ok && replaced.Load() {
			fetch.Topics[0].Topic, fetch.Topics[0].TopicID = "twin", id
		}
		if list, ok := req.(*kmsg.ListOffsetsRequest); ok && replaced.Load() {
			list.Topics[0].Topic = "twin"
		}
		return nil, nil, false
	})
	return replaced
}

func TestSourceThatLostRecordsIsRefusedByEveryRun(t *testing.T) {
	for name, tt := range map[string]struct{ before, after string }{
		"shorter":                {"abc", "ax"},
		"longer":                 {"abc", "axyz"},
		"aborted in its place":   {"abc", "ab-z"},
		"in place of an aborted": {"abc-", "abcxyz"},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				replaced := w.twin()
				w.write("orders", tt.before)
				w.write("twin", tt.after)
				following := w.run(config{})
				replaced.Store(true)
				w.wantError(following.CatchUp(w.Context()), status.ConditionFailed, "the source has lost records")
				for _, next := range []func(){
					func() {},
					func() { w.write("twin", "pqcxyzpqr"); w.fake.Compact() },
					func() { w.check(w.fake.DeleteRecords("twin", 0, w.fake.PartitionInfo("twin", 0).HighWatermark)) },
				} {
					next()
					_, err := w.try(config{})
					w.wantError(err, status.ConditionFailed, "the source has lost records")
				}
				w.wantValues("orders", "map[a:[v] b:[v] c:[v]]")
				w.run(config{Into: "again"})
			})
		})
	}
}

func TestNewRunChecksPartitionsThatHaveNothingNew(t *testing.T) {
	inAllModes(t, func(w *world) {
		replaced := w.twin()
		w.write("orders", "abc")
		w.write("twin", "abx")
		w.run(config{})
		replaced.Store(true)
		_, err := w.try(config{})
		w.wantError(err, status.ConditionFailed, "offset 2 of partition 0 has changed")

		replaced.Store(false) // the source has its records back
		w.write("orders", "d")
		w.run(config{})
		w.wantValues("orders", "map[a:[v] b:[v] c:[v] d:[v]]")
	})
}

func TestLossBetweenTwoFetchesIsRefused(t *testing.T) {
	inWorld(t, func(w *world) {
		replaced := w.twin()
		w.write("orders", "abcd")
		w.write("twin", "axyz")
		w.fake.ControlKey(kmsg.Fetch.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
			req.(*kmsg.FetchRequest).Topics[0].Partitions[0].PartitionMaxBytes = 1 // one batch at a time
			return nil, nil, false
		})
		_, err := w.try(config{Progress: func(s kafkaimport.Status) {
			if s.Total == 2 && !replaced.Swap(true) {
				w.fake.ControlKey(kmsg.Fetch.Int16(), func(kmsg.Request) (kmsg.Response, error, bool) { return nil, errors.New("power loss"), true })
			}
		}})
		w.wantError(err, status.ConditionFailed, "offset 1 of partition 0 has changed")
	})
}

// failEveryOtherFetch interrupts each of the import's fetches once, and limits a response to the given bytes of a partition.
func (w *world) failEveryOtherFetch(partitionBytes int32) {
	fail := false
	w.fake.ControlKey(kmsg.Fetch.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
		w.fake.KeepControl()
		if fail = !fail; fail {
			return nil, errors.New("connection closed"), true
		}
		req.(*kmsg.FetchRequest).Topics[0].Partitions[0].PartitionMaxBytes = partitionBytes
		return nil, nil, false
	})
}

func TestImportAdvancesAlthoughEveryFetchIsInterrupted(t *testing.T) {
	inWorld(t, func(w *world) {
		w.write("orders", "abcdef")
		w.failEveryOtherFetch(160) // two batches
		ctx, cancel := context.WithTimeout(w.Context(), time.Minute)
		defer cancel()
		im, err := w.open(ctx, config{})
		w.check(err)
		w.check(im.CatchUp(ctx))
		w.wantValues("orders", "map[a:[v] b:[v] c:[v] d:[v] e:[v] f:[v]]")
	})
}

func TestImportThatCannotGetPastItsLastRecordSaysSo(t *testing.T) {
	inWorld(t, func(w *world) {
		w.write("orders", "abc")
		w.failEveryOtherFetch(1) // one batch
		ctx, cancel := context.WithTimeout(w.Context(), time.Minute)
		defer cancel()
		im, err := w.open(ctx, config{})
		w.check(err)
		w.wantError(im.CatchUp(ctx), status.Unavailable, "without progress")
	})
}

func TestCleanerMayRemoveTheLastRecordButTombstonesAreWarnedOf(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.check(w.fake.CreateTopic("users", 1, map[string]string{"cleanup.policy": "compact,delete", "retention.ms": "-1", "delete.retention.ms": "120000"}))
		cfg := config{Topic: "users", Into: "users"}
		w.write("users", "ab")
		following := w.run(cfg)
		for range 3 {
			time.Sleep(time.Minute)
			w.check(following.CatchUp(w.Context()))
		}
		w.write("users", "bc")
		w.fake.Compact()
		if w.run(cfg); len(w.warnings) > 0 {
			w.Errorf("warnings %q, although the import kept up", w.warnings)
		}
		time.Sleep(3 * time.Minute)
		w.write("users", "d")
		if w.run(cfg); len(w.warnings) != 1 || !strings.Contains(w.warnings[0], "delete.retention.ms=120000") {
			w.Errorf("warnings %q", w.warnings)
		}
		w.wantValues("users", "map[a:[v] b:[v v] c:[v] d:[v]]")
	})
}
