//go:build simruntime

package clustersim

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
)

func TestClientThatCannotReachLeaderPaysOneForward(t *testing.T) {
	acrossZones(t, func(w *world) {
		entry, leader, other := w.machines[0], w.machines[1], w.machines[2]
		for _, leadsTo := range []string{"", "nowhere" + nativePort, other.name + nativePort} {
			f := firewall{&endpoint{net: w.net, host: "client"}, map[string]string{leader.name + nativePort: leadsTo}}
			appendRecord := appendOne(w, w.clientBehind(f, entry.name+nativePort), entry)
			w.must(appendRecord())
			for range 100 {
				began := time.Now()
				if w.must(appendRecord()); time.Since(began) > 3*roundTrip+time.Millisecond {
					w.failf("round-trips", "an append took %v while the leader's address led to %q", time.Since(began), leadsTo)
				}
			}
		}
	})
}

// TestProducerKeepsOrderWhileRoutesChange makes a busy producer lose its route, regain it, and follow a failover and a split.
func TestProducerKeepsOrderWhileRoutesChange(t *testing.T) {
	scenario(t, func(w *world, n1, n2, n3 *machine) {
		w.createAt(n1, "t", client.TopicLog)
		p := w.dial("producer", []string{n2.name + nativePort}).NewProducer("t")
		sent, acked := 0, time.Now()
		sendFor := func(d time.Duration) {
			for end := time.Now().Add(d); time.Now().Before(end); sent++ {
				w.must(p.Send(w.ctx, record.Record{Key: fmt.Append(nil, sent%7), Value: value(sent)}, func(err error) {
					if w.must(err); time.Since(acked) > 5*time.Second {
						w.failf("stall", "the producer made no progress for %v", time.Since(acked))
					}
					acked = time.Now()
				}))
				time.Sleep(between(time.Millisecond, 20*time.Millisecond))
			}
		}
		sendFor(time.Second)
		heal := w.net.cut(route{n1.name, "producer"}) // batches arrive, but their responses do not
		sendFor(4 * time.Second)
		heal()
		sendFor(3 * time.Second)
		n1.held++
		n1.kill(false)
		sendFor(4 * time.Second)
		w.must(w.via(n3).Admin().SplitTopic(w.ctx, "t", nil))
		sendFor(time.Second)
		w.must(p.Close(w.ctx))

		w.eventually("read", func(ctx context.Context) error {
			records, err := w.readAll(ctx, "t")
			if err != nil {
				return err
			}
			next := []int{0, 1, 2, 3, 4, 5, 6}
			for _, r := range records {
				n := number(r.Value)
				if n != next[n%7] {
					w.failf("order", "read record %d, want %d", n, next[n%7])
				}
				next[n%7] = n + 7
			}
			if len(records) != sent {
				w.failf("lost", "read %d of %d records", len(records), sent)
			}
			return nil
		})
	})
}

func TestFetchMovesToNodeWithReplica(t *testing.T) {
	acrossZones(t, func(w *world) {
		n1, n2 := w.machines[0], w.machines[1]
		w.createAt(n1, "single", client.TopicLog, "replicas=1")
		w.must(produce(w.admin, "single", 10)(w.ctx))
		for topic, want := range map[string]int{"orders": 1, "single": 2} {
			a := &actor{w: w, name: "reader-" + topic}
			c := w.dial(a.name, []string{n2.name + nativePort})
			for range 4 {
				_, err := c.Fetch(w.ctx, topic, client.FromStart())
				w.must(err)
			}
			if got := a.brokers(); len(got) != want {
				w.failf("routes", "the reader of %s is connected to %v, want %d nodes", topic, got, want)
			}
		}
	})
}
