//go:build simruntime

package clustersim

import (
	"context"
	"fmt"
	"io"
	"sync"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
)

func TestWritesContinueWhenLeadersDiskHangs(t *testing.T) {
	scenario(t, func(w *world, n1, n2, _ *machine) {
		w.createAt(n2, "t", client.TopicLog)
		write := produce(w.via(n1), "t", 16<<10)
		w.must(write(w.ctx))
		defer faults["hungdisk"](w, n2)()
		for i := 0; i < 20 && w.within(5*time.Minute, fmt.Sprint("write-", i), write); i++ {
		}
	})
}

func TestBrokerStopsDuringTransactionWithoutQuorum(t *testing.T) {
	scenario(t, func(w *world, n1, n2, n3 *machine) {
		w.createAt(n1, "t", client.TopicLog)
		w.must(produce(w.admin, "t", 1)(w.ctx))
		w.must(produce(w.admin, "t", 1)(w.ctx))
		w.configureQueue("t", false)
		var tx client.Tx
		tx.Append("t", record.Record{})
		q := w.via(n2).Queue("t", "q")
		jobs, err := q.Claim(w.ctx, 2)
		w.must(err)
		w.must(q.Commit(w.ctx, &tx, jobs[0].Receipt))
		time.Sleep(3 * time.Second)
		defer faults["hungdisk"](w, n2)()
		defer faults["hungdisk"](w, n3)()
		go func() { _ = q.Commit(w.ctx, &tx, jobs[1].Receipt) }()
		time.Sleep(100 * time.Millisecond)
		faults["restart"](w, n1)()
	})
}

// The Redis server's drain delays that of the native server, which thus accepts a request just before the deadline.
func TestBrokerStopsWhileProducersOpenWithoutQuorum(t *testing.T) {
	withAllServers(t, func(w *world, n1, n2 *machine) {
		w.createAt(n1, "t", client.TopicLog)
		defer faults["hungdisk"](w, n2)()
		defer faults["hungdisk"](w, w.machines[2])()
		stopping, stopped := context.WithCancel(w.ctx)
		var requests sync.WaitGroup
		defer requests.Wait()
		defer stopped()
		requests.Go(func() {
			for i := 0; sleep(stopping, 300*time.Millisecond); i++ {
				if c, err := (&endpoint{net: w.net, host: "client"}).dial(stopping, "tcp", n1.name+redisPort); err == nil {
					w.clients = append(w.clients, c)
					_, _ = io.WriteString(c, "SET k v\r\nGET k\r\nSET k v\r\nGET k\r\n")
				}
				requests.Go(func() {
					p := w.admin.NewProducer("t", client.ProducerName(fmt.Sprint("p", i)))
					_ = p.Send(stopping, record.Record{}, nil)
					_ = p.Close(stopping)
				})
			}
		})
		faults["restart"](w, n1)()
	})
}

func TestLateReplicaKeepsNoDeletedSegment(t *testing.T) {
	scenario(t, func(w *world, n1, _, n3 *machine) {
		w.createAt(n1, "t", client.TopicLog, "local-bytes=1")
		write := produce(w.admin, "t", 16<<10)
		w.must(write(w.ctx))
		heal := faults["pause"](w, n3)
		for range 20 {
			w.eventually("write", write)
		}
		time.Sleep(20 * time.Second)
		heal()
		time.Sleep(20 * time.Second)
		faults["restart"](w, n3)() // not even a restart removes the files
		w.eventually("restart", w.healthy)
		w.expectNoLeak()
	})
}

func TestSubscriberContinuesWhenOneLinkFails(t *testing.T) {
	scenario(t, func(w *world, n1, n2, n3 *machine) {
		w.createAt(n2, "t", client.TopicLog)
		write, reader := produce(w.via(n1), "t", 1), w.actor("client")
		sub, err := w.via(n3).Subscribe(w.ctx, "t", client.FromStart())
		w.must(err)
		go func() {
			for _, err := range sub.All() {
				reader.note(err)
			}
		}()
		w.must(write(w.ctx))
		time.Sleep(time.Second)
		defer w.cutPeers(n3, []*machine{n2}, true, true)()
		received := w.progressSince(time.Now())
		w.within(5*time.Minute, "subscriber", func(ctx context.Context) error {
			w.must(write(ctx))
			return received(ctx)
		})
	})
}

func TestClockJumpOfLeaderExpiresNothing(t *testing.T) {
	scenario(t, func(w *world, n1, _, _ *machine) {
		w.createAt(n1, "c", client.TopicCache)
		c := w.admin.Cache("c")
		_, err := c.Put(w.ctx, []byte("session"), []byte("v"), client.TTL(30*time.Minute))
		w.must(err)
		time.Sleep(5 * time.Second)
		n1.skew = time.Hour
		for range 100 {
			_, err = c.Put(w.ctx, []byte("other"), []byte("v"))
			w.must(err)
			time.Sleep(10 * time.Millisecond)
		}
		n1.skew = 0
		time.Sleep(5 * time.Second)
		if _, found, err := c.Get(w.ctx, []byte("session")); !found {
			w.failf("early-expiry", "a value with a TTL of 30 minutes is gone after 11 s, error %v", err)
		}
		_, err = c.Put(w.ctx, []byte("lock"), []byte("v"), client.TTL(5*time.Second))
		w.must(err)
		time.Sleep(time.Minute)
		if _, found, _ := c.Get(w.ctx, []byte("lock")); found {
			w.failf("late-expiry", "a value with a TTL of 5 s, written after the clock was corrected, is there after a minute")
		}
	})
}

// A node that has lost the control plane's leader shortens long polls, so that it can fail them early.
func TestClaimThroughDegradedNodeWaitsItsWholeTime(t *testing.T) {
	scenario(t, func(w *world, n1, n2, n3 *machine) {
		const wait = 2500 * time.Millisecond
		w.createAt(n2, "t", client.TopicLog)
		w.configureQueue("t", false)
		q := w.via(n3).Queue("t", "q")
		_, err := q.Claim(w.ctx, 1)
		w.must(err)
		defer w.cutPeers(n3, []*machine{n1}, true, true)()
		defer w.net.cut(route{"client", n1.name}, route{"client", n2.name})() // or the client would leave n3
		time.Sleep(detectionTime)
		began := time.Now()
		if jobs, err := q.Claim(w.ctx, 1, client.ClaimMaxWait(wait)); err != nil || time.Since(began) < wait {
			w.failf("script", "got %d jobs and the error %v after %v", len(jobs), err, time.Since(began))
		}
	})
}
