//go:build simruntime

package clustersim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/format/jsonl"
	"github.com/quirelog/quire/record"
)

// changeLog is a cache or counter whose changes a queue and a group copy to the logs TOPIC-queue and TOPIC-group, in
// transactions. The changes of each key are numbered from 1, so a copy shows which ones are missing or repeated.
type changeLog struct {
	w       *world
	topic   string
	counter bool
	// held is set if retention-hold-bytes protects the readers from compaction. Otherwise they may skip changes.
	held bool
	// ordered is set if the queue has order=key. Otherwise its workers also reject jobs, which are then redriven.
	ordered bool
	keys    []string
}

func cacheChangesWorkload(w *world)   { w.followChanges("profiles", client.TopicCache) }
func counterChangesWorkload(w *world) { w.followChanges("visits", client.TopicCounter) }

func (w *world) followChanges(topic, kind string) {
	l := &changeLog{w: w, topic: topic, counter: kind == client.TopicCounter, held: !chance(3), ordered: chance(2)}
	var settings []string
	if l.held {
		settings = append(settings, "retention-hold-bytes=1GiB", "compact-after="+pick("0", "5s"))
	}
	w.createTopic(topic, kind, settings...)
	w.createTopic(topic+"-queue", client.TopicLog)
	w.createTopic(topic+"-group", client.TopicLog)
	// A reader holds the log only once it exists.
	w.configureQueue(topic, l.ordered)
	w.eventually("create", func(ctx context.Context) error {
		_, err := w.admin.Group(topic, "g").Reset(ctx, client.FromStart())
		return err
	})
	l.write()
	l.work()
	l.compactOften()
	w.finally("changes-missing", func(ctx context.Context) error {
		if _, err := w.admin.Queue(topic, "q").RedriveAll(ctx); err != nil {
			return err
		}
		return errors.Join(l.checkCopy(ctx, topic+"-queue", l.ordered), l.checkCopy(ctx, topic+"-group", true))
	})
}

func (l *changeLog) compactOften() {
	w := l.w
	compactor := w.client(l.topic + "-compactor").Admin()
	w.writers.Go(func() {
		for sleep(w.writing, between(time.Second, 10*time.Second)) {
			ctx, cancel := context.WithTimeout(w.writing, 10*time.Second)
			_ = compactor.CompactTopic(ctx, l.topic) // fails while a range has no leader
			cancel()
		}
	})
}

// write starts two writers. A put is conditional and stores the successor of the old value, and an add adds 1.
func (l *changeLog) write() {
	for i := range 2 {
		a := l.w.actor(fmt.Sprint(l.topic, "-writer", i))
		keys := []string{fmt.Sprint("a", i), fmt.Sprint("b", i), fmt.Sprint("c", i), fmt.Sprint("d", i)}
		l.keys = append(l.keys, keys...)
		l.w.repeat(func(ctx context.Context) {
			key := keys[rand.N(1+rand.N(len(keys)))] // the last key changes rarely, so compaction copies it
			if l.counter {
				_, err := a.Counter(l.topic).Add(ctx, []byte(key), 1)
				a.note(err)
				return
			}
			a.retryConflicts(func() error {
				old, version, err := nativeRegisters{a.Cache(l.topic)}.load(ctx, key)
				if err == nil {
					_, err = a.Cache(l.topic).Put(ctx, []byte(key), value(number(old)+1), ifUnchanged(version))
				}
				return err
			})
		})
	}
}

// work starts the queue's workers and the group's members, which come and go.
func (l *changeLog) work() {
	w := l.w
	workers, members := w.slowActor(l.topic+"-workers"), w.slowActor(l.topic+"-members")
	for i := range 2 {
		q, g := w.client(workers.name).Queue(l.topic, "q"), w.client(members.name).Group(l.topic, "g")
		w.consume(workers.name, i > 0, func(ctx context.Context) error {
			return q.Process(ctx, func(_ context.Context, job client.Job) error {
				workers.note(nil)
				job.Tx.Append(l.topic+"-queue", l.copyOf(&job.Record))
				switch {
				case job.Attempt == 1 && chance(20):
					return errors.New("the handler failed")
				case !l.ordered && !job.Redriven && chance(30):
					return client.ErrReject
				}
				return nil
			}, client.ProcessWorkers(8), client.ClaimLease(5*time.Second))
		})
		w.consume(members.name, i > 0, func(ctx context.Context) error {
			opts := []client.MemberOption{client.MemberName(fmt.Sprint("m", i))}
			if !l.held {
				opts = append(opts, client.OnGap(func(client.Gap) {}))
			}
			return g.Process(ctx, func(_ context.Context, r client.GroupRecord) error {
				members.note(nil)
				r.Tx.Append(l.topic+"-group", l.copyOf(&r.Record))
				return nil
			}, opts...)
		})
	}
	operator := w.client(l.topic+"-operator").Queue(l.topic, "q")
	w.writers.Go(func() {
		for !l.ordered && sleep(w.writing, between(time.Second, 20*time.Second)) {
			ctx, cancel := context.WithTimeout(w.writing, 10*time.Second)
			_, _ = operator.RedriveAll(ctx) // the final check redrives the rest
			cancel()
		}
	})
}

// copyOf returns a record with the change's key and number. The number of a checkpoint is followed by " checkpoint".
func (l *changeLog) copyOf(r *record.Record) record.Record {
	if !l.counter {
		return record.Record{Key: r.Key, Value: fmt.Append(nil, number(r.Value))}
	}
	change, _ := jsonl.ParseCounterChange(r)
	if change.Checkpoint {
		return record.Record{Key: r.Key, Value: fmt.Append(nil, change.Sum, " checkpoint")}
	}
	return record.Record{Key: r.Key, Value: fmt.Append(nil, change.Sum)}
}

// checkCopy fails the run if a change is repeated or out of order in the named copy, and returns an error while one is
// missing. A reader that compaction may overtake needs only the last change of each key, and may see a copy again.
func (l *changeLog) checkCopy(ctx context.Context, name string, ordered bool) error {
	seen, last := map[string]map[int]bool{}, map[string]int{}
	for _, key := range l.keys {
		seen[key] = map[int]bool{}
	}
	reader, err := l.w.admin.Read(ctx, name, client.FromStart())
	if err != nil {
		return err
	}
	for r, err := range reader.All() {
		if err != nil {
			return err
		}
		key, n := string(r.Key), number(r.Value)
		checkpoint := string(r.Value) != fmt.Sprint(n)
		switch {
		case l.held && (checkpoint || seen[key][n]):
			l.w.failf("change-repeated", "%s has change %q of key %s after change %d", name, r.Value, key, last[key])
		case ordered && n < last[key]:
			l.w.failf("change-order", "%s has change %d of key %s after change %d", name, n, key, last[key])
		}
		seen[key][n], last[key] = true, max(last[key], n)
	}
	for _, key := range l.keys {
		want, err := l.current(ctx, key)
		if err != nil {
			return err
		}
		if last[key] != want || l.held && len(seen[key]) != want {
			return fmt.Errorf("%s has %d changes of key %s up to number %d, want %d", name, len(seen[key]), key, last[key], want)
		}
	}
	return nil
}

// current returns the number of a key's last change.
func (l *changeLog) current(ctx context.Context, key string) (int, error) {
	if l.counter {
		sum, err := l.w.admin.Counter(l.topic).Get(ctx, []byte(key))
		return int(sum), err
	}
	item, _, err := l.w.admin.Cache(l.topic).Get(ctx, []byte(key))
	return number(item.Value), err
}
